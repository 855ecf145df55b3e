package node

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"moldau.dev/moldau/broker/internal/network"
)

// writeSet maps the addresses of written variables to their names, such as replica.Manager.mu.
type writeSet map[unsafe.Pointer]string

// intersect returns the variables that are in both sets.
func (s writeSet) intersect(other writeSet) writeSet {
	both := maps.Clone(s)
	maps.DeleteFunc(both, func(address unsafe.Pointer, _ string) bool { return other[address] == "" })
	return both
}

func (s writeSet) names() []string { return slices.Compact(slices.Sorted(maps.Values(s))) }

// writeRecorder finds out which variables some code writes, by comparing memory before and after. It covers everything
// that reflection reaches from a root through the types of this module. It therefore misses package variables,
// channels, and state to which only a closure refers. No other goroutine may run while its methods do.
//
// A lock that was taken and released looks unchanged, and so does a flag that was set again. The recorder therefore
// puts each of them into an unusual state, in which it still works but a use leaves a trace. This relies on the private
// fields of package sync. TestWriteRecorderSeesLocksAndFlags fails if a Go release changes them.
type writeRecorder struct {
	// writeLocked holds the variables that an earlier run of the same code has written. A sync.RWMutex cannot be locked
	// for writing while its readers are traced, so the readers are traced only if it is not in this set.
	writeLocked writeSet
	visited     map[visit]bool
	variables   []variable
	// perCPU holds the values that belong to one CPU. They do not count, even if another pointer leads to them.
	perCPU  []reflect.Value
	restore []func()
	written writeSet
}

type visit struct {
	address unsafe.Pointer
	of      reflect.Type
}

type variable struct {
	name           string
	memory, before []byte
}

// recordWrites returns the variables below root that run has written. run may call compare to also detect the changes
// that it reverts later. earlier is the result for an earlier call of run. If it is nil, read locks are not detected.
func recordWrites(root any, earlier writeSet, run func(compare func())) writeSet {
	r := &writeRecorder{writeLocked: earlier, visited: map[visit]bool{}, written: writeSet{}}
	r.walkCopy(reflect.ValueOf(root), "root")
	defer func() {
		for _, restore := range r.restore {
			restore()
		}
	}()
	run(r.compare)
	r.compare()
	for _, v := range r.perCPU {
		r.exclude(v)
	}
	return r.written
}

// exclude removes v from the written variables, together with the elements of the slices in it.
func (r *writeRecorder) exclude(v reflect.Value) {
	maps.DeleteFunc(r.written, func(address unsafe.Pointer, _ string) bool {
		return uintptr(address)-v.UnsafeAddr() < v.Type().Size()
	})
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			r.exclude(v.Field(i))
		}
	case reflect.Slice:
		start, size := v.Pointer(), uintptr(v.Cap())*v.Type().Elem().Size()
		maps.DeleteFunc(r.written, func(address unsafe.Pointer, _ string) bool { return uintptr(address)-start < size })
	}
}

func (r *writeRecorder) compare() {
	for _, v := range r.variables {
		if !bytes.Equal(v.memory, v.before) {
			r.written[unsafe.Pointer(&v.memory[0])] = v.name
		}
	}
}

// walk watches v, which must be addressable, and everything that it refers to.
func (r *writeRecorder) walk(v reflect.Value, name string) {
	address := v.Addr().UnsafePointer()
	v = reflect.NewAt(v.Type(), address).Elem() // Reflection refuses to copy a value that came from a private field.
	switch v.Kind() {
	case reflect.Struct:
		r.walkStruct(v, name)
		return
	case reflect.Array:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			r.walkElements(v, name)
			return
		}
	case reflect.Slice:
		r.walkElements(v, name)
	case reflect.Pointer:
		r.walkPointer(v, name)
	case reflect.Interface:
		r.walkCopy(v.Elem(), name)
	case reflect.Map:
		for key, value := range v.Seq2() {
			r.walkCopy(key, name)
			r.walkCopy(value, name)
		}
	}
	r.watch(v, name)
}

func (r *writeRecorder) walkElements(v reflect.Value, name string) {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return // Buffers are large, and their owner also writes a length or a lock.
	}
	for i := range v.Len() {
		r.walkPointer(v.Index(i).Addr(), name)
	}
}

// walkCopy walks a value that has no address, such as the element of a map.
func (r *writeRecorder) walkCopy(v reflect.Value, name string) {
	if v.IsValid() {
		addressable := reflect.New(v.Type()).Elem()
		addressable.Set(v)
		r.walk(addressable, name)
	}
}

func (r *writeRecorder) walkPointer(p reflect.Value, name string) {
	key := visit{p.UnsafePointer(), p.Type()}
	if !p.IsNil() && !r.visited[key] {
		r.visited[key] = true
		r.walk(p.Elem(), name)
	}
}

func (r *writeRecorder) walkStruct(v reflect.Value, name string) {
	t := v.Type()
	pkg := t.PkgPath()
	switch {
	case strings.HasSuffix(pkg, "/percpu") && strings.HasPrefix(t.Name(), "padded["), t == reflect.TypeFor[sync.Pool](),
		// A request belongs to one connection at a time. A pool passes it on to the next connection on the same CPU.
		t == reflect.TypeFor[network.Request]():
		r.perCPU = append(r.perCPU, v)
	case strings.HasSuffix(pkg, "/memfs"), strings.HasSuffix(pkg, "/simnet"):
		// These packages stand in for the kernel.
	case pkg == "" || strings.HasPrefix(pkg, "moldau.dev/"):
		if pkg != "" && !strings.HasSuffix(pkg, "/histogram") {
			name, _, _ = strings.Cut(t.String(), "[")
		}
		for i := range t.NumField() {
			r.walkPointer(v.Field(i).Addr(), name+"."+t.Field(i).Name)
		}
	case pkg == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
		target := t.Field(0).Type.Elem().Elem() // The first field of atomic.Pointer[T] has the type [0]*T.
		r.walkPointer(reflect.NewAt(target, v.FieldByName("v").UnsafePointer()), name)
		r.watch(v, name)
	default:
		r.trace(v)
		r.watch(v, name)
	}
}

func (r *writeRecorder) watch(v reflect.Value, name string) {
	memory := unsafe.Slice((*byte)(v.Addr().UnsafePointer()), v.Type().Size())
	r.variables = append(r.variables, variable{name, memory, bytes.Clone(memory)})
}

// trace makes every use of v change its memory, if v is a lock or a flag.
func (r *writeRecorder) trace(v reflect.Value) {
	field := func(of reflect.Value, name string) *int32 {
		return (*int32)(of.FieldByName(name).Addr().UnsafePointer())
	}
	switch v.Type() {
	case reflect.TypeFor[atomic.Bool]():
		// Any value but 0 reads as true, and Store writes 1. CompareAndSwap(true, false) fails in this state.
		if value := field(v, "v"); *value == 1 {
			*value = 2
			r.restore = append(r.restore, func() { *value = min(*value, 1) })
		}
	case reflect.TypeFor[sync.Mutex]():
		// Pretend that a goroutine waits. The next Unlock then increments the semaphore to wake it.
		const locked, oneWaiter = 1, 1 << 3
		if state, semaphore := field(v.Field(1), "state"), field(v.Field(1), "sema"); *state == 0 {
			*state = oneWaiter
			r.restore = append(r.restore, func() { *state, *semaphore = *state&locked, 0 })
		}
	case reflect.TypeFor[sync.RWMutex]():
		r.trace(v.FieldByName("w"))
		// Pretend that a writer waits and that it has already admitted many readers. Each RLock then decrements the
		// semaphore.
		count, wait, semaphore := field(v, "readerCount"), field(v, "readerWait"), field(v, "readerSem")
		if r.writeLocked != nil && r.writeLocked[v.Addr().UnsafePointer()] == "" && *count == 0 {
			*count, *semaphore = -1<<20, 1<<20
			r.restore = append(r.restore, func() { *count, *wait, *semaphore = *count+1<<20, 0, 0 })
		}
	}
}

func TestWriteRecorderSeesLocksAndFlags(t *testing.T) {
	t.Parallel()
	type counters struct{ reverted, _ atomic.Int64 }
	type state struct {
		locked, _          sync.Mutex
		read, write        sync.RWMutex
		setAgain, onlyRead atomic.Bool
		nested             atomic.Pointer[map[string]any]
	}
	s, c := new(state), new(counters)
	s.nested.Store(&map[string]any{"key": c})
	s.setAgain.Store(true)
	s.onlyRead.Store(true)
	run := func(compare func()) {
		for _, l := range []sync.Locker{&s.locked, s.read.RLocker(), &s.write} {
			l.Lock()
			s.setAgain.Store(s.onlyRead.Load())
			l.Unlock()
		}
		c.reverted.Add(1)
		compare()
		c.reverted.Add(-1)
	}
	got := recordWrites(s, recordWrites(s, nil, run), run).names()
	want := []string{
		"node.counters.reverted", "node.state.locked", "node.state.read", "node.state.setAgain",
		"node.state.write",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
