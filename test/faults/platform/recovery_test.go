//go:build e2e

package platform

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

var cycles = flag.Int("cycles", 3, "the `number` of cycles of failover, failback, promotion and resync in each seed")

// TestRecoveryLosesNothingAndReportsTheTruth plays an operator who follows docs/operations/disaster-recovery.md with
// two clusters. See docs/internals/reliability/recovery.md.
func TestRecoveryLosesNothingAndReportsTheTruth(t *testing.T) {
	first, last, err := parseSeeds(*seedRange)
	must.OK(t, err)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			r := startRecovery(newPlatform(t, seed, nil))
			for cycle := range *cycles {
				r.runCycle(1 + cycle)
			}
			r.checkEnd()
		})
	}
}

// recovery holds two clusters that protect each other in turn. Only the test's goroutine may use it.
type recovery struct {
	*platform
	// The standby has a mirror that is named after the active cluster.
	active, standby *site
	ledger          *ledger
	// applications run in the active cluster.
	applications *applications
	// excludesLocalGroups is true if the mirrors do not copy the groups that run in only one cluster.
	excludesLocalGroups bool
	// fault is the fault that has not ended yet, or nil.
	fault *runningFault
	// mayDiffer is true while the standby may have keys that the source has erased.
	mayDiffer bool
	saved     savedFiles
	// commandLog receives the output of the commands for mirrors.
	commandLog *os.File
	// counts has the numbers of checked statements and of notable events, for the summary.
	counts map[string]int
}

// site is one of the two clusters.
type site struct {
	*cluster
	// asSource has the flags for a mirror of this cluster.
	asSource string
	// readers always run in this cluster, also while it is the standby.
	readers *applications
}

// recoverySettings shorten the failovers within a cluster. TLS 1.2 does not encrypt the certificates, so the proxy of a
// controller can tell which node connects.
const recoverySettings = `
broker.session.timeout.ms=3000
broker.heartbeat.interval.ms=500
replica.lag.time.max.ms=5000
listener.name.controller.ssl.enabled.protocols=TLSv1.2
log.retention.check.interval.ms=1000
log.cleaner.backoff.ms=1000
share.coordinator.state.topic.num.partitions=1
group.share.min.session.timeout.ms=6000
group.share.session.timeout.ms=6000
group.share.min.heartbeat.interval.ms=1000
group.share.heartbeat.interval.ms=1000
group.share.min.record.lock.duration.ms=5000
group.share.record.lock.duration.ms=5000
`

// These are the topics of the load, and a topic that no mirror selects.
const (
	plainTopic, tieredTopic, disklessTopic = "plain", "tiered", "diskless"
	compactedTopic, tieredCompactedTopic   = "compacted", "tiered-compacted"
	unselectedTopic                        = "__private"
)

func isCompacted(topic string) bool { return strings.HasSuffix(topic, compactedTopic) }

func startRecovery(p *platform) *recovery {
	p.store = startStore(p.t)
	p.createCertificate("client", applicationUser)
	r := &recovery{
		platform: p, ledger: newLedger(p.t), excludesLocalGroups: pick(p, true, false), counts: map[string]int{},
		saved: savedFiles{dir: p.t.TempDir(), isKnown: map[string]bool{}}, commandLog: p.openLog("commands.log"),
	}
	r.active, r.standby = r.launchSite("east"), r.launchSite("west")
	for _, s := range r.sites() {
		s.awaitReady()
		s.asSource = s.allowMirrors()
		if r.excludesLocalGroups {
			s.asSource += " --exclude-group .*-(east|west)"
		}
	}
	r.createTopics()
	// The applications can run in west only if the mirror copies their permissions.
	r.active.command("acls allow CN=%s all --topic * --group * --transactional-id *", applicationUser)
	r.active.createShareGroup(movingQueue)
	r.standby.command("mirrors create %s %s", r.active.name, r.active.asSource)
	r.applications = r.startApplications(r.active)
	r.awaitProtection()
	for _, s := range r.sites() {
		// A mirror that excludes these groups does not copy the wildcard's permissions for them.
		s.command("acls allow CN=%s read --group %s --group %s", applicationUser, s.localGroup(), s.localQueue())
		s.createShareGroup(s.localQueue())
		r.startReaders(s)
	}
	return r
}

func (r *recovery) sites() []*site { return []*site{r.active, r.standby} }

func (r *recovery) launchSite(name string) *site {
	c := r.newCluster(name, 3, recoverySettings, "moldau.store.url="+r.store.urlOf(name))
	for _, n := range c.nodes {
		n.clientsProxy = dataserver.StartProxy(r.t, n.clients)
		n.controllerProxy = dataserver.StartProxy(r.t, n.controller)
	}
	c.launch("start")
	return &site{cluster: c}
}

func (r *recovery) createTopics() {
	const (
		offload = "-c remote.storage.enable=true -c local.retention.ms=1000"
		onDisk  = "-c remote.storage.enable=false"
		compact = " -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0.01"
	)
	for topic, settings := range map[string]string{
		plainTopic: onDisk, tieredTopic: offload, disklessTopic: "-c diskless.enable=true",
		compactedTopic: onDisk + compact, tieredCompactedTopic: offload + compact, unselectedTopic: "",
	} {
		r.active.command("topics create --if-not-exists %s --partitions 2 -c segment.ms=6000 %s", topic, settings)
	}
}

// runCycle starts and ends with a standby that protects the active cluster. Some cycles have two disasters, so that
// either cluster fails over to the other one.
func (r *recovery) runCycle(cycle int) {
	r.random = newRandom(r.seed, cycle)
	for range pick(r.platform, 1, 1, 1, 2) {
		r.logf("cycle %d: %s is active", cycle, r.active.name)
		r.disturb()
		began := time.Now()
		r.failBack(r.failOver(), began)
		r.awaitProtection()
		r.checkLedger()
	}
	r.disturb()
	r.promote(fmt.Sprint("new-", cycle))
	r.follow("resync "+r.active.name, nil)
	r.awaitProtection()
	r.checkLocalProgress()
	r.checkLedger()
}

// checkEnd stops the producers, and checks that every group gets every record.
func (r *recovery) checkEnd() {
	r.applications.stopProducers()
	r.checkLedger()
	r.await("the delivery of every record to every group", func(ctx context.Context) error {
		records, err := r.active.readSnapshot(ctx)
		if err != nil {
			return err
		}
		return r.ledger.checkDeliveries(records)
	})
	r.logf("checked %d records; %v", r.ledger.size(), r.counts)
}

// check ends the seed if a statement was false, because the later checks would only repeat the fault.
func (r *recovery) check(statement string, err error) {
	r.t.Helper()
	r.counts[statement]++
	if err != nil {
		r.t.Fatalf("%s: %v", statement, err)
	}
}
