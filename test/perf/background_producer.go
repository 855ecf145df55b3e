package main

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/record"
)

const (
	steadyTopic    = "steady"
	steadyInterval = time.Millisecond
	// steadyVersion is the last version of Produce whose response header has only the correlation ID.
	steadyVersion = 8
)

// steadyProducer sends 1,000 requests per second with one record of 1 KiB, to each leader in turn.
//
// Unlike package loadgen, it makes only blocking system calls on one thread with a high priority, because it shares its
// CPU with the S3 server and the consumer of the tier.
type steadyProducer struct {
	sockets  []*os.File
	requests [][]byte
	response [512]byte
}

// newSteadyProducer connects to the leaders of the partitions of steadyTopic. The caller must call close.
func newSteadyProducer(ctx context.Context, leaders []*broker) (*steadyProducer, error) {
	p := &steadyProducer{}
	batch := record.NewBuilder(record.NewOptions(0))
	batch.Append(time.Now().UnixMilli(), nil, make([]byte, 1024))
	records := batch.Build()
	for i, b := range leaders {
		socket, err := dialBlocking(ctx, b.addr)
		if err != nil {
			p.close()
			return nil, err
		}
		req := &kmsg.ProduceRequest{Version: steadyVersion, Acks: -1, TimeoutMillis: 60_000}
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic:      steadyTopic,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(i), Records: records}},
		}}
		p.sockets = append(p.sockets, socket)
		p.requests = append(p.requests, kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	}
	return p, nil
}

func (p *steadyProducer) close() {
	for _, socket := range p.sockets {
		_ = socket.Close() // All requests have been acknowledged.
	}
}

// produce returns the milliseconds from the scheduled time of each request to its response.
func (p *steadyProducer) produce(duration time.Duration) (latenciesMs []float64, err error) {
	latenciesMs = make([]float64, duration/steadyInterval)
	withHighPriority(func() {
		began := time.Now()
		for i := 0; i < len(latenciesMs) && err == nil; i++ {
			due := began.Add(time.Duration(i) * steadyInterval)
			sleepUntil(due)
			err = p.exchange(i % len(p.sockets))
			latenciesMs[i] = ms(time.Since(due))
		}
	})
	return latenciesMs, err
}

// produceDuring produces until do has returned.
func (p *steadyProducer) produceDuring(do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	var err error
	for err == nil && len(done) == 0 {
		_, err = p.produce(20 * steadyInterval)
	}
	return errors.Join(err, <-done)
}

func (p *steadyProducer) exchange(leader int) error {
	const sizeBytes, headerBytes = 4, 8
	if _, err := p.sockets[leader].Write(p.requests[leader]); err != nil {
		return err
	}
	n, err := io.ReadAtLeast(p.sockets[leader], p.response[:], headerBytes)
	if err != nil {
		return err
	}
	if n != sizeBytes+int(binary.BigEndian.Uint32(p.response[:])) {
		return errors.New("a Produce response has not arrived in one piece")
	}
	resp := kmsg.ProduceResponse{Version: steadyVersion}
	if err := resp.ReadFrom(p.response[headerBytes:n]); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// dialBlocking returns a connection that does not use Go's network poller.
func dialBlocking(ctx context.Context, addr string) (*os.File, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // The result has its own descriptor.
	return blockingCopy(conn.(*net.TCPConn))
}
