package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/broker/internal/remote/backup/journal"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// losingNode is a node with diskless topics whose only replicas a test can destroy.
type losingNode struct {
	*testNode
	store *memstore.Store
	disk  *memfs.FS
}

func startLosingNode(t *testing.T, overrides []string, topics ...string) *losingNode {
	n := &losingNode{store: memstore.New(), disk: memfs.New()}
	n.testNode = newBackupNode(t, n.store, slices.Concat(journalSettings, overrides)...)
	n.cfg = nodehooks.With(n.cfg, nodehooks.Hooks{FS: n.disk, OpenStore: n.store.Opener()})
	n.start()
	for _, topic := range topics {
		n.createTopic(topic, 1, map[string]*string{"diskless.enable": new("true")})
	}
	if len(topics) > 0 {
		n.awaitCoveredPartitions(len(topics))
	}
	return n
}

// stopAndLose stops the node, and removes the partitions of the topics from its disk.
func (n *losingNode) stopAndLose(topics ...string) {
	n.stop()
	for _, entry := range must.Get(n.disk.ReadDir("/data"))(n.t) {
		name := entry.Name()
		isLost := func(topic string) bool { return strings.HasPrefix(name, topic+"-") }
		if slices.ContainsFunc(topics, isLost) || name == ".kafka_cleanshutdown" {
			must.OK(n.t, n.disk.RemoveAll("/data/"+name))
		}
	}
}

// replaceDisk restarts the node with an empty log directory, and requests unclean elections. The node must have a
// separate metadata directory.
func (n *losingNode) replaceDisk() {
	n.stop()
	must.OK(n.t, n.disk.RemoveAll("/data"))
	n.start()
	n.electUncleanly()
}

// electUncleanly requests unclean elections until all partitions have a leader.
func (n *losingNode) electUncleanly() {
	client := n.admin()
	must.Eventually(n.t, "all partitions have a leader", func() bool {
		_, _ = client.ElectLeaders(n.t.Context(), kadm.ElectLiveReplica, nil)
		for topic := range n.broker.replicas.Image().Topics() {
			for _, p := range topic.Partitions() {
				if p.Leader == kafka.NoNode {
					return false
				}
			}
		}
		return true
	})
}

// replaceJournalByPoint creates restore points until the cleanup has deleted the journal.
func (n *losingNode) replaceJournalByPoint() {
	must.Eventually(n.t, "the journal is empty", func() bool {
		createBackup(n.t, n.client())
		return len(keysBelow(n.store, journal.Prefix)) == 0
	})
}

// checkHeld fails the test unless the first partition of orders waits for the operator, for the given reason.
func (n *losingNode) checkHeld(reason string) {
	n.t.Helper()
	n.awaitPartitionError(reason)
	client := admin.New(n.client(), admin.Options{})
	health := must.Get(client.ClusterStatus(n.t.Context()))(n.t).Health
	if !slices.Contains(health.Offline, "orders-0") || !strings.Contains(health.Err().Error(), "offline") {
		n.t.Errorf("got the health %+v, want orders-0 offline", health)
	}
	if _, err := client.CreateBackup(n.t.Context()); err == nil {
		n.t.Error("a backup has succeeded without the lost records")
	}
}

func TestRecoveryWaitsForAMissingObject(t *testing.T) {
	t.Parallel()
	for name, skips := range map[string]bool{"the object returns": false, "the operator skips it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startLosingNode(t, nil, "orders")
			n.produce("orders", 0, 1)
			before := keysBelow(n.store, objects.Prefix)
			n.produce("orders", 1, 1)
			key := slices.DeleteFunc(keysBelow(n.store, objects.Prefix), func(key string) bool {
				return slices.Contains(before, key)
			})[0]
			n.produce("orders", 2, 3)
			n.stopAndLose("orders")
			data := must.Get(objstore.ReadAll(t.Context(), n.store, key, 1<<20))(t)
			must.OK(t, n.store.Delete(t.Context(), key))
			n.start()
			n.checkHeld("offsets 1 to 4, because the object " + key)

			recovered := 5
			if skips {
				n.stop()
				n.cfg.Overrides, recovered = append(n.cfg.Overrides, "moldau.restore.skip.damaged=true"), 1
				n.start()
			} else {
				must.OK(t, n.store.Create(t.Context(), key, strings.NewReader(string(data)), int64(len(data))))
			}
			n.produce("orders", recovered, 1)
			checkContiguous(t, "orders", n.consume("orders", recovered+1), recovered+1)
		})
	}
}

func TestRecoveryWaitsIfOnlyARestorePointHasTheRecords(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, []string{"metadata.log.dir=/metadata"}, "orders")
	n.produce("orders", 0, 5)
	awaitJournal(t, n.store, "orders", 5)
	n.replaceJournalByPoint()
	n.replaceDisk()
	n.checkHeld("offsets 0 to 4, because __remote_log_metadata lacks")
	must.OK(t, n.alterTopic("orders", "diskless.enable", "false"))
	n.produce("orders", 0, 1)
}

func TestRecoveryWithoutPeriodicBackupsChecksTheRestorePoint(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, []string{"metadata.log.dir=/metadata", "moldau.backup.interval.ms=0"})
	n.createTopic("orders", 1, map[string]*string{"diskless.enable": new("true")})
	n.produce("orders", 0, 5)
	createBackup(t, n.client())
	n.replaceDisk()
	n.checkHeld("offsets 0 to 4, because __remote_log_metadata lacks")
}

func TestRecoveryCanSkipAMissingLastSegment(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, nil, "orders")
	n.produce("orders", 0, 3)
	n.replaceJournalByPoint()
	before := keysBelow(n.store, "")
	n.produce("orders", 3, 2)
	awaitJournal(t, n.store, "orders", 5)
	n.replaceJournalByPoint()
	n.stopAndLose("orders")
	for _, key := range keysBelow(n.store, "") {
		if strings.Contains(key, "orders") && !slices.Contains(before, key) {
			must.OK(t, n.store.Delete(t.Context(), key))
		}
	}
	n.start()
	n.checkHeld("moldau.restore.skip.damaged=true")
	n.stop()
	n.cfg.Overrides = append(n.cfg.Overrides, "moldau.restore.skip.damaged=true")
	n.start()
	n.produce("orders", 3, 1)
	checkContiguous(t, "orders", n.consume("orders", 4), 4)
}

func TestRecoveryKeepsRecordsDeleted(t *testing.T) {
	t.Parallel()
	starts := map[string]int64{"half": 5, "whole": 10}
	n := startLosingNode(t, nil, "half", "whole")
	for topic, start := range starts {
		n.produce(topic, 0, 10)
		createBackup(t, n.client())
		must.OK(t, must.Get(n.admin().DeleteRecords(t.Context(), offsetsOf(topic, start)))(t).Error())
	}
	n.stop() // The shutdown completes the journal.
	n.start()
	n.produce("half", 10, 1)
	awaitJournal(t, n.store, "half", 11)
	n.replaceJournalByPoint()
	n.stopAndLose("half", "whole")
	n.start()
	for topic, start := range starts {
		n.produce(topic, 11, 1)
		if log := n.firstLog(topic); int64(log.LogStartOffset()) != start || log.LogEndOffset() < 11 {
			t.Errorf("%s has the offsets [%d, %d), want a start of %d and an end above 10",
				topic, log.LogStartOffset(), log.LogEndOffset(), start)
		}
	}
}

func TestRecoveryLeavesARunningTransactionOpen(t *testing.T) {
	t.Parallel()
	for name, versions := range map[string]*kversion.Versions{"version 1": kversion.V3_7_0(), "version 2": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startLosingNode(t, nil, "credit")
			opts := []kgo.Opt{kgo.TransactionalID("bank")}
			if versions != nil {
				opts = append(opts, kgo.MaxVersions(versions))
			}
			producer := n.client(opts...)
			transact(t, producer, "credit", "open", 2)
			// Only a journal entry from a later millisecond proves that no other transaction has begun since.
			began := time.Now()
			must.Eventually(t, "a millisecond passes", func() bool { return time.Since(began) > time.Millisecond })
			n.produce("credit", 0, 1)
			n.stopAndLose("credit")
			n.start()
			n.produce("credit", 1, 1)
			endTransaction(t, producer, kgo.TryCommit)
			if got := readCommitted(t, n.client, "credit"); len(got) != 4 {
				t.Errorf("got %d committed records, want 4", len(got))
			}
		})
	}
}

// The marker of the running transaction must not commit an earlier one whose abort marker is lost.
func TestRecoveryAbortsATransactionWhoseSuccessorIsRunning(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, nil, "credit")
	producer := n.client(kgo.TransactionalID("bank"), kgo.MaxVersions(kversion.V3_7_0()))
	transact(t, producer, "credit", "aborted", 2)
	awaitJournal(t, n.store, "credit", 2)
	failCreates(n.store, journal.Prefix)
	endTransaction(t, producer, kgo.TryAbort)
	transact(t, producer, "credit", "lost", 1)
	n.stopAndLose("credit")
	n.store.SetFaults(memstore.Faults{})
	n.start()
	n.produce("credit", 0, 1)
	endTransaction(t, producer, kgo.TryCommit)
	if got := readCommitted(t, n.client, "credit"); len(got) != 1 {
		t.Errorf("got %d committed records, want only the one without a transaction", len(got))
	}
}

func TestUncleanElectionRecoversTheOnlyReplicaOnAReplacedDisk(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, []string{"metadata.log.dir=/metadata"}, "orders")
	n.produce("orders", 0, 5)
	n.replaceDisk()
	n.produce("orders", 5, 1)
	checkContiguous(t, "orders", n.consume("orders", 6), 6)
}

func TestOldDiskThatReturnsAfterAnUncleanElectionStaysOffline(t *testing.T) {
	t.Parallel()
	n := startLosingNode(t, []string{"metadata.log.dir=/metadata"})
	n.createTopic("orders", 1, nil)
	n.produce("orders", 0, 1)
	n.stop()
	must.OK(t, n.disk.Rename("/data", "/old"))
	n.start()
	n.replaceDisk()
	n.produce("orders", 0, 2)
	must.Eventually(t, "the new disk is assigned", func() bool {
		dir, _ := n.broker.replicas.Image().Topic("orders").Partition(0).Directory(1)
		return dir == n.firstLog("orders").DirectoryID()
	})
	n.stop()
	must.OK(t, n.disk.Rename("/data", "/new"))
	must.OK(t, n.disk.Rename("/old", "/data"))
	logged := logToFile(t, &n.cfg)
	checkOffline := func() {
		t.Helper()
		if leader := n.broker.replicas.Image().Topic("orders").Partition(0).Leader; leader != kafka.NoNode {
			t.Fatalf("broker %d leads the partition with its old log", leader)
		}
		if _, err := n.broker.replicas.Replica(kafka.TopicPartition{Topic: "orders"}); err == nil {
			t.Fatal("the broker has opened the old log")
		}
	}
	n.start()
	checkOffline()
	if !strings.Contains(logged(), "accept the log with 'moldau partitions elect orders --unclean'") {
		t.Errorf("the log does not say what to do:\n%s", logged())
	}

	// With both disks, the old log becomes a stray. It must not be restored when the new disk is gone again.
	n.stop()
	settings := n.cfg.Overrides
	n.cfg.Overrides = append(slices.Clone(settings), "log.dirs=/data,/new")
	n.start()
	checkContiguous(t, "orders", n.consume("orders", 2), 2)
	n.stop()
	n.cfg.Overrides = settings
	n.start()
	checkOffline()

	n.stop()
	must.OK(t, n.disk.Rename("/data", "/old"))
	must.OK(t, n.disk.Rename("/new", "/data"))
	n.start()
	checkContiguous(t, "orders", n.consume("orders", 2), 2)

	n.stop()
	must.OK(t, n.disk.RemoveAll("/data"))
	must.OK(t, n.disk.Rename("/old", "/data"))
	n.start()
	n.electUncleanly()
	n.produce("orders", 1, 2)
	checkContiguous(t, "orders", n.consume("orders", 3), 3)
}
