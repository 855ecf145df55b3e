//go:build e2e

package platform

import (
	"context"
	bigendian "encoding/binary"
	"fmt"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// startQueue accepts each order in a share group. The group may deliver an order more than once. Only the long run has
// this part, because its consumer does not follow a restore.
func startQueue(p *platform) {
	const group = "shipping"
	p.cluster.command("configs set group %s share.auto.offset.reset=earliest", group)
	member := p.cluster.connect(kgo.ShareGroup(group), kgo.ConsumeTopics(topicOf("orders")))
	var (
		consuming sync.WaitGroup
		mu        sync.Mutex // mu guards received.
		received  = rows{}
		accepted  = []string{"accepted"}
	)
	consuming.Go(func() {
		for ctx := p.t.Context(); ctx.Err() == nil; { // Each poll accepts the records of the previous one.
			member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				mu.Lock()
				defer mu.Unlock()
				received[fmt.Sprint(bigendian.BigEndian.Uint64(r.Key))] = accepted
			})
		}
		member.Close()
	})
	p.t.Cleanup(consuming.Wait)

	read := func(context.Context) (rows, error) {
		mu.Lock()
		defer mu.Unlock()
		return maps.Clone(received), nil
	}
	want := func(b *batch) expectation {
		all := expectation{}
		for _, order := range b.orders() {
			all[order.text("id")] = accepted
		}
		return all
	}
	p.outputs = append(p.outputs, output{name: "share group", read: read, want: want})
}
