package memfs

import (
	"maps"
	"math/rand/v2"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
)

// sectorSize is the unit of atomic disk writes, in bytes. Blocks tear only at sector boundaries.
const sectorSize = 512

// CrashOptions controls which unsynced changes survive a crash. With the zero value, none survive.
type CrashOptions struct {
	// Seed seeds the random choices, so that a crash is reproducible.
	Seed uint64
	// KeepPercent is the probability, from 0 to 100, that an unsynced block, file size or directory change survives.
	KeepPercent int
	// TearPercent is the probability, from 0 to 100, that a surviving block is torn and loses some of its sectors.
	TearPercent int
}

// CrashClone returns a copy of the file system as it could be after a power failure at this moment. The original is not
// affected, so a test can simulate many crashes in one run. The copy has the same capacity, but no locks or open files.
func (f *FS) CrashClone(o CrashOptions) *FS {
	f.mu.RLock()
	defer f.mu.RUnlock()
	c := &crash{options: o, rng: rand.New(rand.NewPCG(o.Seed, 0)), copies: map[*node]*node{}}
	c.names = c.survivingNames(f)
	clone := &FS{capacity: f.capacity, maxOpen: f.maxOpen}
	clone.root = c.copy(f.root)
	clone.root.links = 1
	for _, n := range c.copies {
		if !n.isDir() {
			n.reserved = max(blocksFor(n.size), len(n.blocks), n.syncedReserved)
			clone.used += int64(n.reserved)
		}
	}
	return clone
}

type crash struct {
	options CrashOptions
	rng     *rand.Rand
	// names maps each directory with unsynced changes to the entries that it has after the simulated crash.
	names map[*node]map[string]*node
	// copies maps each original node to its copy, so that a node is copied only once.
	copies map[*node]*node
}

func (c *crash) chance(percent int) bool { return c.rng.IntN(100) < percent }

// survivingNames returns the entries that each modified directory has after the crash. It replays the unsynced
// directory changes in order, and keeps each one at random, provided that the changes it depends on were kept.
func (c *crash) survivingNames(f *FS) map[*node]map[string]*node {
	surviving := map[*node]map[string]*node{}
	of := func(dir *node) map[string]*node {
		if surviving[dir] == nil {
			surviving[dir] = maps.Clone(dir.syncedNames)
		}
		return surviving[dir]
	}
	for _, change := range f.pending {
		kept := c.chance(c.options.KeepPercent)
		for _, e := range change.edits {
			kept = kept && (e.synced || of(e.dir)[e.name] == e.from)
		}
		for _, e := range change.edits {
			if kept && !e.synced {
				setName(of(e.dir), e.name, e.to)
			}
		}
	}
	return surviving
}

func (c *crash) copy(n *node) *node {
	if done := c.copies[n]; done != nil {
		return done
	}
	if !n.isDir() {
		clone := c.copyFile(n)
		c.copies[n] = clone
		return clone
	}
	clone := newDir()
	c.copies[n] = clone
	names := c.names[n]
	if names == nil {
		names = n.syncedNames
	}
	for _, name := range sorts.SortedKeys(names) {
		child := c.copy(names[name])
		child.links++
		clone.names[name] = child
		clone.syncedNames[name] = child
	}
	return clone
}

func (c *crash) copyFile(n *node) *node {
	clone := &node{modTime: n.modTime, size: c.survivingSize(n), blocks: slices.Clone(n.synced)}
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) {
		if !c.chance(c.options.KeepPercent) {
			continue
		}
		for len(clone.blocks) <= i {
			clone.blocks = append(clone.blocks, nil)
		}
		clone.blocks[i] = c.survivingBlock(clone.blocks[i], n.block(i))
	}
	clone.trimAndSync()
	clone.syncedReserved = n.syncedReserved
	return clone
}

// block returns the visible content of block i, or nil if the block is all zeros.
func (n *node) block(i int) *block {
	if i < len(n.blocks) {
		return n.blocks[i]
	}
	return nil
}

func (c *crash) survivingSize(n *node) int64 {
	low, high := min(n.size, n.syncedSize), max(n.size, n.syncedSize)
	switch {
	case low == high || !c.chance(c.options.KeepPercent):
		return n.syncedSize
	case c.chance(c.options.TearPercent):
		return low + c.rng.Int64N(high-low+1)
	default:
		return n.size
	}
}

func (c *crash) survivingBlock(old, current *block) *block {
	var survivor block
	if current != nil {
		survivor = *current
	}
	if c.chance(c.options.TearPercent) {
		for at := 0; at < blockSize; at += sectorSize {
			if c.chance(50) {
				continue
			}
			if old == nil {
				clear(survivor[at : at+sectorSize])
			} else {
				copy(survivor[at:at+sectorSize], old[at:])
			}
		}
	}
	return &survivor
}

// trimAndSync discards any data beyond the size of a file that CrashClone has copied, and marks the file as synced.
func (n *node) trimAndSync() {
	if keep := blocksFor(n.size); keep < len(n.blocks) {
		n.blocks = n.blocks[:keep]
	}
	if at := n.size % blockSize; at != 0 && blocksFor(n.size) == len(n.blocks) {
		if last := n.blocks[len(n.blocks)-1]; last != nil {
			tail := *last
			clear(tail[at:])
			n.blocks[len(n.blocks)-1] = &tail
		}
	}
	n.sync()
}
