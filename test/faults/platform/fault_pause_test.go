//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// pauseConnector pauses or stops a connector, and resumes it.
func pauseConnector(p *platform) {
	c, action := pick(p, p.connectors...), pick(p, "/pause", "/stop")
	p.logf("PUT %s", c.path(action))
	c.cluster.send(http.MethodPut, c.path(action), nil, nil)
	p.hold(time.Second, 4*time.Second)
	c.cluster.send(http.MethodPut, c.path("/resume"), nil, nil)
}

// pauseUpstreamQuery lets the window query wait at the end of a window for longer than its idle timeout, while the last
// orders of that window wait in front of the paused join.
//
// The window query is paused until these orders are in Kafka. Otherwise it could rightly close the window on a slow
// machine.
func pauseUpstreamQuery(p *platform) {
	join := p.outputs[slices.IndexFunc(p.outputs, func(o output) bool { return o.name == "SQL join" })]
	p.source.stopLoad()
	p.pauseQuery("REVENUE")
	p.source.skipToEndOf(queryWindow)
	p.awaitOrder(p.source.placeFullRound(), join)
	p.pauseQuery("SALES")
	p.awaitOrder(p.source.placeFullRound(), p.capturedOrders())
	p.source.startLoad()
	p.resumeQuery("REVENUE")
	p.hold(queryIdleTimeout+2*time.Second, queryIdleTimeout+3*time.Second)
	p.resumeQuery("SALES")
}

func (p *platform) pauseQuery(sink string)  { p.changeQueryState(sink, "PAUSE", "PAUSED") }
func (p *platform) resumeQuery(sink string) { p.changeQueryState(sink, "RESUME", "RUNNING") }

func (p *platform) changeQueryState(sink, statement, state string) {
	isSent := false
	p.await(statement+" of "+sink, func(ctx context.Context) error {
		query, err := p.cluster.describeQuery(ctx, sink)
		if err != nil || query["State"] == state {
			return err
		}
		if !isSent {
			_, err = p.cluster.trySQL(ctx, statement+" "+query["ID"]+";")
			isSent = err == nil
		}
		return errors.Join(err, fmt.Errorf("the query is %v", query))
	})
}

// pauseLoad sends orders in order, but waits at the end of one of the application's windows for longer than the idle
// timeout of package streams. That window emits every update, so it has no reason to close by the wall clock.
func pauseLoad(p *platform) {
	p.source.stopLoad()
	p.source.skipToEndOf(applicationWindow)
	p.awaitOrder(p.source.placeFullRound(), p.capturedOrders())
	p.hold(7*time.Second, 8*time.Second)
	p.source.placeFullRound()
	p.source.startLoad()
}
