package function

import (
	"runtime"
	"runtime/metrics"
	"sync"

	"moldau.dev/moldau/internal/sql/types"
)

// heapCheckStep is the memory in bytes that a row may use between two calls of checkHeap.
const heapCheckStep = 1 << 20

// admitted holds the bytes that checkHeap has allowed since it last collected garbage. The heap may not have them yet.
var admitted struct {
	sync.Mutex
	size uint64
}

// checkHeap returns an error if size more bytes would fill the heap beyond two thirds of the runtime's memory limit.
//
// A Budget limits one row, but concurrent and nested queries hold many rows. Only a large row gets here, so the queries
// that fill the memory fail before the process is killed, and the others continue.
func checkHeap(size int) error {
	admitted.Lock()
	defer admitted.Unlock()
	admitted.size += uint64(size)
	if heapHasRoom(admitted.size) {
		return nil
	}
	runtime.GC()
	admitted.size = uint64(size)
	if heapHasRoom(admitted.size) {
		return nil
	}
	return types.ErrLimit.Errorf("the expressions need more memory for one row than the running queries have left").
		WithHint("create shorter strings and smaller arrays, or run fewer queries at once")
}

func heapHasRoom(size uint64) bool {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()+size <= samples[1].Value.Uint64()/3*2
}
