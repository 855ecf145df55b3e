//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// latestPoint is the ID that selects the newest restore point and the journal of diskless topics.
const latestPoint = "latest"

// point is a restore point.
type point struct {
	ID string
	// The point must have the journal through position, which includes the order lastOrder. It may have more.
	position  int
	lastOrder string
}

// restoreOnce loses all disks while the outputs are ahead of the newest restore point, and restores that point.
func restoreOnce(p *platform) {
	point := p.createPoint()
	lostThrough := p.loseCluster()
	p.restoreCluster(point)
	p.recoverFrom(span{point.position, lostThrough})
}

// restoreTwice restores one of two points, and then the other one. The pipeline may run in between.
func restoreTwice(p *platform) {
	first, second := p.createPoint(), p.createPoint()
	if pick(p, true, false) {
		first, second = second, first
	}
	lostThrough := p.loseCluster()
	p.restoreCluster(first)
	if pick(p, true, false) {
		p.recoverPipeline()
		lostThrough = p.loseCluster()
		p.operator.hasRegainedRecords = second.position > first.position
	} else {
		p.hold(4*time.Second, 6*time.Second) // The parts notice the first restore, but get no new records.
		p.destroyCluster()
	}
	p.restoreCluster(second)
	p.recoverFrom(span{second.position, lostThrough})
}

// createPoint creates a restore point under load. The source then has further orders that the point lacks.
func (p *platform) createPoint() (created point) {
	created.position = p.source.position()
	created.lastOrder = p.source.placeOrders(1, orderGap)
	p.awaitOrder(created.lastOrder, p.capturedOrders())
	must.OK(p.t, json.Unmarshal(p.cluster.command("backup create -o json"), &created))
	p.logf("the restore point %s has at least the orders through %s", created.ID, created.lastOrder)
	p.source.placeOrders(3*customerCount, orderGap)
	return created
}

// loseCluster lets the outputs advance, and destroys the cluster. It returns the position of the last change that the
// cluster has received.
//
// The connector first confirms all changes to PostgreSQL. It would otherwise receive some of them again after the
// restore, and write them as new records. No sink could tell that it has these changes already.
func (p *platform) loseCluster() (position int) {
	p.source.stopLoad()
	lastOrder := p.source.placeOrders(1, orderGap)
	position, lsn := p.source.position(), p.source.exec("SELECT pg_current_wal_lsn()")
	p.awaitOrder(lastOrder, p.outputs...)
	p.await("the confirmation of all changes", func(context.Context) error {
		const isConfirmed = "SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots WHERE NOT temporary"
		if p.source.exec(isConfirmed, lsn) != "t" {
			return errors.New("the slot is behind")
		}
		return nil
	})
	runHooks(p.beforeLoss)
	p.destroyCluster()
	p.source.startLoad()
	return position
}

func (p *platform) destroyCluster() {
	p.cluster.kill()
	for _, n := range p.cluster.nodes {
		p.cluster.replaceDisk(n)
	}
	runHooks(p.afterLoss)
}

func (p *platform) restoreCluster(from point) {
	p.logf("restoring %s", from.ID)
	p.cluster.restore(from, "--force") // The flag only saves the wait for signs of the old cluster.
	runHooks(p.afterRestore)
}

// restore starts the nodes from a restore point, and checks that they report it.
func (c *cluster) restore(from point, flags ...string) {
	c.launch(append([]string{"restore", c.p.store.urlOf("production"), "--point", from.ID}, flags...)...)
	c.awaitReady()
	report := fmt.Sprintf(`msg="The restore is complete" point=%s`, strings.TrimPrefix(from.ID, latestPoint))
	c.p.await("the report of the restore", func(context.Context) error {
		for _, n := range c.nodes {
			if strings.Contains(n.Output(), report) {
				return nil
			}
		}
		return fmt.Errorf("no node has logged %s", report)
	})
}

// recoverFrom brings the pipeline back. The changes after the point may be missing only if the source has said so.
func (p *platform) recoverFrom(loss span) {
	if p.recoverPipeline() {
		p.losses = append(p.losses, loss)
	}
}
