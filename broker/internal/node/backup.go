package node

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore"
)

// checkRestore fails if the settings for a restore do not fit the cluster. It runs before the broker opens its logs.
func (b *brokerServer) checkRestore(context.Context) error {
	image, settings := b.meta.metadata.Image(), b.shared.static.Broker
	b.restoring.Store(backup.IsRestoring(image, settings))
	return backup.CheckRestore(image, settings)
}

// startBackups starts the backups of a broker that has a store.
func (b *brokerServer) startBackups(context.Context) error {
	if b.tier == nil {
		return nil
	}
	s := b.shared
	backups := backup.New(backup.Options{
		NodeID:       s.nodeID(),
		ClusterID:    s.dirs.ClusterID,
		Tier:         b.tier,
		Catalog:      b.restorePoints,
		Replicas:     b.replicas,
		Groups:       b.groups,
		Transactions: b.transactions,
		Metadata:     b.meta.metadata,
		CurrentImage: b.currentImage,
		Controller:   b.meta.controller,
		BrokerEpoch:  b.lifecycle.BrokerEpoch,
		Brokers:      b.brokerPeers(),
		CreateTopic: func(ctx context.Context, name string) error {
			return b.creator.Create(ctx, channel.Caller{}, name)
		},
		Config:           s.settings.Broker,
		TopicConfig:      s.settings.Topic,
		SupportsDiskless: diskless.IsSupported(s.static.Broker.Store),
		IgnoresACLs:      s.static.Origin("authorizer.class.name") != "",
		Logger:           s.logger,
	})
	b.backups.Store(backups)
	b.journal.backups = backups
	close(b.journal.started)
	s.tasks.Go("backups", backups.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Backups = backups })
	return nil
}

// finishJournalOnStop adds a shutdown step that writes the journal. A broker takes this step twice: while it still
// leads its partitions, and after its last client has disconnected.
func (b *brokerServer) finishJournalOnStop(context.Context) error {
	if backups := b.backups.Load(); backups != nil {
		b.shared.tasks.OnStop("journal", backups.FinishJournal)
	}
	return nil
}

// journalStatus implements diskless.Options.JournalStatus.
func (b *brokerServer) journalStatus(status *storetag.DisklessStatus) {
	if backups := b.backups.Load(); backups != nil {
		backups.JournalStatus(status)
	}
}

// lateJournal lets the parts of a broker that start before the backups use the journal. Its methods wait for the start,
// and then call those of backup.Service.
type lateJournal struct {
	// started is closed when backups is set.
	started chan struct{}
	backups *backup.Service
}

func (j *lateJournal) await(ctx context.Context) error {
	select {
	case <-j.started:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (j *lateJournal) FlushJournal(ctx context.Context, r *replica.Replica, end kafka.Offset) error {
	if err := j.await(ctx); err != nil {
		return err
	}
	return j.backups.FlushJournal(ctx, r, end)
}

func (j *lateJournal) ReplayJournal(
	ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch,
) ([]kafka.ProducerID, error) {
	if err := j.await(ctx); err != nil {
		return nil, err
	}
	return j.backups.ReplayJournal(ctx, r, epoch)
}

func (j *lateJournal) KeptObjects(ctx context.Context) (func(objstore.Object, record.ObjectID) bool, error) {
	if err := j.await(ctx); err != nil {
		return nil, err
	}
	return j.backups.KeptObjects(ctx)
}

// awaitRestore waits for the end of the cluster's restore, if there is one, and then admits clients.
func (b *brokerServer) awaitRestore(ctx context.Context) (err error) {
	if !b.restoring.Load() {
		return nil
	}
	s := b.shared
	if b.allowsEveryoneWithoutACLs() {
		s.logger.Warn("ACLs do not apply until the restore is complete, because allow.everyone.if.no.acl.found is true",
			"hint", "until then, keep clients away from the controller listener, and also from the inter-broker "+
				"listener unless the nodes log in there with a SASL user name")
	}
	if s.restored, err = b.backups.Load().Restore(ctx, s.health.SetPhase); err == nil {
		b.restoring.Store(false)
	}
	return err
}

// allowsEveryoneWithoutACLs reports whether the broker has an authorizer that denies nothing while there are no ACLs.
func (b *brokerServer) allowsEveryoneWithoutACLs() bool {
	settings := b.shared.static.Broker
	return settings.HasAuthorizer && config.Policy(settings.Raw()).AllowIfNoACL
}

// backupCalls returns the private calls that concern backups.
func (b *brokerServer) backupCalls() []rpc.Handler {
	backups := b.backups.Load()
	describe := func(ctx context.Context, rc *request.Context, _ struct{}) (status storetag.BackupStatus, _ error) {
		if backups == nil {
			return storetag.BackupStatus{Points: []storetag.RestorePoint{}}, nil
		}
		rc.Wait(func() { status = backups.Status(ctx) })
		hideTopics(rc, status.Points)
		return status, nil
	}
	start := func(_ context.Context, rc *request.Context, _ struct{}) (string, error) {
		if backups == nil {
			return "", errors.New("the cluster has no store for backups: start its nodes with --store URL")
		}
		id, err := backups.Start()
		if err == nil {
			b.shared.audit.RecordCall(rc, storetag.StartBackup.Name, []string{"restore point " + id}, nil)
		}
		return id, err
	}
	calls := []rpc.Handler{
		rpc.Handle(storetag.DescribeBackups, describe),
		rpc.Handle(storetag.StartBackup, start),
	}
	if backups == nil {
		return calls
	}
	return append(calls, cluster.BlockingCall(backup.Step, backups.TakeStep),
		cluster.BlockingCall(backup.RequestPoint, backups.RequestPoint),
		cluster.BlockingCall(backup.FindShort, backups.FindShort),
		cluster.BlockingCall(backup.Load, backups.Load))
}

// hideTopics replaces the topic lists of the points by copies without the topics that the client may not describe.
func hideTopics(rc *request.Context, points []storetag.RestorePoint) {
	isHidden := func(topic string) bool { return !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
	for i := range points {
		p := &points[i]
		p.Covered = slices.DeleteFunc(slices.Clone(p.Covered), isHidden)
		p.Uncovered = slices.DeleteFunc(slices.Clone(p.Uncovered),
			func(t storetag.UncoveredTopic) bool { return isHidden(t.Topic) })
	}
}

// brokerClientID matches the client IDs of the connections between brokers that a restore needs.
var brokerClientID = regexp.MustCompile(`^(broker-\d+-|Persister-client-\d+$)`)

// restoreGate closes client connections until the restore is complete. A consumer that came earlier would find no
// committed offsets and reset its position. A client can choose its ID, and the ACLs are imported last, so the gate
// admits brokers only on their own listener. Other users have no permissions there yet, unless
// allow.everyone.if.no.acl.found is true. In that case, the gate admits only the nodes' own user and super users.
type restoreGate struct {
	restoring           *atomic.Bool
	interBrokerListener string
	// isNode, if not nil, reports whether a client has logged in as a node would.
	isNode func(*network.Conn) bool
	next   network.Handler
}

func (b *brokerServer) newRestoreGate(next network.Handler) restoreGate {
	g := restoreGate{
		restoring: &b.restoring, interBrokerListener: b.shared.static.Broker.InterBrokerListener, next: next,
	}
	if b.allowsEveryoneWithoutACLs() {
		g.isNode = b.shared.isService
	}
	return g
}

var errNotANode = errors.New("during a restore, a broker must log in as the same user as this one, or as a super " +
	"user: if the client is a broker, add its principal to super.users")

func (g restoreGate) admits(r *network.Request) bool {
	if r.Conn.Listener != g.interBrokerListener || !brokerClientID.MatchString(r.Header.ClientID) {
		return false
	}
	// A client sends ApiVersions before it logs in.
	if g.isNode == nil || kmsg.Key(r.Header.Key) == kmsg.ApiVersions || g.isNode(r.Conn) {
		return true
	}
	r.Conn.LogClientError("Closing a connection that has the client ID of a broker", r.Header.ClientID, errNotANode,
		"principal", r.Conn.Principal())
	return false
}

// Handle implements network.Handler.
func (g restoreGate) Handle(ctx context.Context, r *network.Request) {
	if g.restoring.Load() && !g.admits(r) {
		r.Drop()
		r.RespondNothing()
		return
	}
	g.next.Handle(ctx, r)
}
