package atomicptr

import "testing"

func TestOperationsMatchAtomicPointer(t *testing.T) {
	var x Of[int]
	a, b := new(1), new(2)
	if Load(&x) != nil {
		t.Error("the zero value is not nil")
	}
	Store(&x, a)
	if CompareAndSwap(&x, b, nil) || Load(&x) != a {
		t.Error("CompareAndSwap has replaced another pointer than the expected one")
	}
	if !CompareAndSwap(&x, a, b) || Swap(&x, nil) != b || Load(&x) != nil {
		t.Error("CompareAndSwap or Swap has not stored its pointer")
	}
}
