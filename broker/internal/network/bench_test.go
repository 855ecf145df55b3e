package network

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// fixedHandler responds to every request with the same small body, without allocating.
type fixedHandler struct{ parts []Part }

func (f *fixedHandler) Handle(_ context.Context, r *Request) { r.Respond(Response{Parts: f.parts}) }

// asyncHandler responds to every request asynchronously, from one separate goroutine.
type asyncHandler struct {
	fixedHandler
	requests chan *Request
}

func (o *asyncHandler) Handle(_ context.Context, r *Request) {
	r.Park()
	o.requests <- r
}

func (o *asyncHandler) run() {
	for r := range o.requests {
		o.fixedHandler.Handle(context.Background(), r)
	}
}

func benchmarkSmall(b *testing.B, conns, pipeline int) {
	benchmarkHandler(b, &fixedHandler{parts: []Part{{Bytes: make([]byte, 40)}}}, conns, pipeline)
}

func benchmarkParked(b *testing.B, conns, pipeline int) {
	o := &asyncHandler{fixedHandler{parts: []Part{{Bytes: make([]byte, 40)}}}, make(chan *Request, 1000)}
	go o.run()
	defer close(o.requests)
	benchmarkHandler(b, o, conns, pipeline)
}

// benchmarkEach runs a benchmark once with epoll and once with a goroutine per connection.
func benchmarkEach(b *testing.B, run func(b *testing.B, w transport)) {
	b.Run("polled", func(b *testing.B) { run(b, transport{pollers: startPollers(b)}) })
	b.Run("blocking", func(b *testing.B) { run(b, transport{}) })
}

func benchmarkHandler(b *testing.B, handler Handler, conns, pipeline int) {
	benchmarkEach(b, func(b *testing.B, w transport) { benchmarkTransport(b, w, handler, conns, pipeline) })
}

func benchmarkTransport(b *testing.B, w transport, handler Handler, conns, pipeline int) {
	_, address := w.start(b, Options{Handler: handler})
	request := frame(1, make([]byte, 180))
	burst := make([]byte, 0, pipeline*len(request))
	for range pipeline {
		burst = append(burst, request...)
	}
	var wg sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	for i := range conns {
		n := b.N / conns / pipeline
		if i == 0 {
			n += b.N/pipeline - n*conns
		}
		c := w.dial(b, address)
		wg.Go(func() {
			response := make([]byte, pipeline*48)
			for range n {
				if _, err := c.Write(burst); err != nil {
					b.Error(err)
					return
				}
				if _, err := io.ReadFull(c, response); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkSmallRequests1Conn(b *testing.B)        { benchmarkSmall(b, 1, 1) }
func BenchmarkSmallRequests64Conns(b *testing.B)      { benchmarkSmall(b, 64, 1) }
func BenchmarkSmallRequests64ConnsPipe5(b *testing.B) { benchmarkSmall(b, 64, 5) }

func BenchmarkParked1Conn(b *testing.B)        { benchmarkParked(b, 1, 1) }
func BenchmarkParked64Conns(b *testing.B)      { benchmarkParked(b, 64, 1) }
func BenchmarkParked64ConnsPipe5(b *testing.B) { benchmarkParked(b, 64, 5) }

func benchmarkFile(b *testing.B, size int64, conns int) {
	benchmarkEach(b, func(b *testing.B, w transport) { benchmarkFileTransport(b, w, size, conns) })
}

func benchmarkFileTransport(b *testing.B, w transport, size int64, conns int) {
	name := filepath.Join(b.TempDir(), "segment")
	if err := os.WriteFile(name, make([]byte, 64<<20), 0o600); err != nil {
		b.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	parts := []Part{{Bytes: make([]byte, 60)}, {File: f, Position: 4096, Size: size}}
	_, address := w.start(b, Options{Handler: &fixedHandler{parts: parts}})
	b.SetBytes(size)
	b.ReportAllocs()
	b.ResetTimer()
	var wg sync.WaitGroup
	for range conns {
		c := w.dial(b, address)
		wg.Go(func() {
			request := frame(1, make([]byte, 100))
			response := make([]byte, 68+size)
			for range b.N / conns {
				if _, err := c.Write(request); err != nil {
					b.Error(err)
					return
				}
				if _, err := io.ReadFull(c, response); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkFile32K(b *testing.B)      { benchmarkFile(b, 32<<10, 1) }
func BenchmarkFile128K(b *testing.B)     { benchmarkFile(b, 128<<10, 1) }
func BenchmarkFile1M(b *testing.B)       { benchmarkFile(b, 1<<20, 1) }
func BenchmarkFile1M8Conns(b *testing.B) { benchmarkFile(b, 1<<20, 8) }
