//go:build e2e

package platform

import (
	"context"
	bigendian "encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/api"
)

// runDrill restores a point beside the running cluster, as in docs/operations/backup.md, and writes a test order to the
// copy. That order must not reach any output.
func runDrill(p *platform) {
	create := p.createPoint
	if p.disklessTable != "" {
		create = p.createPointWithTail
	}
	point := create()
	drill := p.newCluster("drill", 1)
	drill.restore(point, "--read-only")
	p.awaitOrder(point.lastOrder, drill.capturedTopic("orders"))
	p.await("the test order", drill.writeTestOrder)
	p.hold(3*time.Second, 4*time.Second)
	if err := p.poll(drill.checkConnectorsStopped); err != nil {
		p.t.Errorf("the drill runs the production connectors: %v", err)
	}
	drill.kill()
	drill.disconnect()
}

func (c *cluster) checkConnectorsStopped(ctx context.Context) error {
	var connectors map[string]api.Expanded
	err := c.get(ctx, "/connect/connectors?expand=status", &connectors)
	for name, expanded := range connectors {
		if status := expanded.Status; status.Connector.State != api.Stopped || len(status.Tasks) > 0 {
			return fmt.Errorf("%s is %s with %d tasks", name, status.Connector.State, len(status.Tasks))
		}
	}
	return err
}

// writeTestOrder writes an order that the source does not have.
func (c *cluster) writeTestOrder(ctx context.Context) error {
	var first struct {
		ID     uint32
		Schema string
	}
	if err := c.get(ctx, "/registry/subjects/"+topicOf("orders")+"-value/versions/1", &first); err != nil {
		return err
	}
	parsed := must.Get(avro.Parse(first.Schema))(c.p.t)
	value, err := parsed.AppendEncode(bigendian.BigEndian.AppendUint32([]byte{0}, first.ID),
		map[string]any{"id": int64(0), "customer": int64(1), "cents": int64(1), "placed": int64(1)})
	if err != nil {
		return fmt.Errorf("encode the order: %w", err)
	}
	r := &kgo.Record{Topic: topicOf("orders"), Key: make([]byte, 8), Value: value}
	return c.admin.ProduceSync(ctx, r).FirstErr()
}
