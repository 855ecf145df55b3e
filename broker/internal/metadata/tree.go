package metadata

import "iter"

// tree is a persistent ordered map. treePut and treeRemove return a new tree that shares all nodes with the old one
// except for the path to the key. It is an AVL tree, so with 10,000 keys a path has at most 19 nodes. A tree with only
// compare set is an empty map.
//
// tree and treeNode have no methods, because Go would compile them again for each field of Image in every package that
// uses an Image. It compiles a generic function only where it is called.
type tree[K, V any] struct {
	root    *treeNode[K, V]
	size    int
	compare func(a, b K) int
}

type treeNode[K, V any] struct {
	key         K
	value       V
	left, right *treeNode[K, V]
	// height is 1 for a leaf. Invariant: the heights of left and right differ
	// by at most one.
	height int8
}

func treeGet[K, V any](t tree[K, V], key K) (V, bool) {
	for n := t.root; n != nil; {
		switch order := t.compare(key, n.key); {
		case order < 0:
			n = n.left
		case order > 0:
			n = n.right
		default:
			return n.value, true
		}
	}
	var zero V
	return zero, false
}

func treePut[K, V any](t tree[K, V], key K, value V) tree[K, V] {
	root, added := putAt(t, t.root, key, value)
	t.root = root
	if added {
		t.size++
	}
	return t
}

func putAt[K, V any](t tree[K, V], n *treeNode[K, V], key K, value V) (_ *treeNode[K, V], added bool) {
	if n == nil {
		return &treeNode[K, V]{key: key, value: value, height: 1}, true
	}
	m := *n
	switch order := t.compare(key, n.key); {
	case order < 0:
		m.left, added = putAt(t, n.left, key, value)
	case order > 0:
		m.right, added = putAt(t, n.right, key, value)
	default:
		m.value = value
		return &m, false
	}
	return rebalance(&m), added
}

func treeRemove[K, V any](t tree[K, V], key K) tree[K, V] {
	if _, ok := treeGet(t, key); !ok {
		return t
	}
	t.root = removeAt(t, t.root, key)
	t.size--
	return t
}

func removeAt[K, V any](t tree[K, V], n *treeNode[K, V], key K) *treeNode[K, V] {
	m := *n
	switch order := t.compare(key, n.key); {
	case order < 0:
		m.left = removeAt(t, n.left, key)
	case order > 0:
		m.right = removeAt(t, n.right, key)
	case n.left == nil:
		return n.right
	case n.right == nil:
		return n.left
	default:
		next := n.right
		for next.left != nil {
			next = next.left
		}
		m.key = next.key
		m.value = next.value
		m.right = removeAt(t, n.right, next.key)
	}
	return rebalance(&m)
}

func heightOf[K, V any](n *treeNode[K, V]) int8 {
	if n == nil {
		return 0
	}
	return n.height
}

func updateHeight[K, V any](n *treeNode[K, V]) {
	n.height = max(heightOf(n.left), heightOf(n.right)) + 1
}

// rebalance restores the AVL invariant at n, whose subtree heights differ by at most two. It modifies n, so n must not
// be shared with another tree.
func rebalance[K, V any](n *treeNode[K, V]) *treeNode[K, V] {
	switch heightOf(n.left) - heightOf(n.right) {
	case 2:
		if heightOf(n.left.left) < heightOf(n.left.right) {
			left := *n.left
			n.left = rotateLeft(&left)
		}
		return rotateRight(n)
	case -2:
		if heightOf(n.right.right) < heightOf(n.right.left) {
			right := *n.right
			n.right = rotateRight(&right)
		}
		return rotateLeft(n)
	default:
		updateHeight(n)
		return n
	}
}

func rotateLeft[K, V any](n *treeNode[K, V]) *treeNode[K, V] {
	up := *n.right
	n.right = up.left
	updateHeight(n)
	up.left = n
	updateHeight(&up)
	return &up
}

func rotateRight[K, V any](n *treeNode[K, V]) *treeNode[K, V] {
	up := *n.left
	n.left = up.right
	updateHeight(n)
	up.right = n
	updateHeight(&up)
	return &up
}

// treeAll yields the entries in the order of the keys.
func treeAll[K, V any](t tree[K, V]) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { walk(t.root, yield) }
}

func walk[K, V any](n *treeNode[K, V], yield func(K, V) bool) bool {
	if n == nil {
		return true
	}
	return walk(n.left, yield) && yield(n.key, n.value) && walk(n.right, yield)
}

// treeFrom yields the entries whose keys are not less than start, in order.
func treeFrom[K, V any](t tree[K, V], start K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { walkFrom(t.root, start, t.compare, yield) }
}

func walkFrom[K, V any](n *treeNode[K, V], start K, compare func(a, b K) int, yield func(K, V) bool) bool {
	switch {
	case n == nil:
		return true
	case compare(n.key, start) < 0:
		return walkFrom(n.right, start, compare, yield)
	default:
		return walkFrom(n.left, start, compare, yield) && yield(n.key, n.value) && walk(n.right, yield)
	}
}
