//go:build e2e

package platform

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
)

// failOver makes the standby the active cluster under load. It returns the applications of the old one, which may still
// be running.
func (r *recovery) failOver() (old *applications) {
	// Without a fault, the mirror would miss few records.
	r.beginFault(pick(r.platform, linkOutage, slowLink, staleLeader), r.active)
	r.watch(time.Second)
	old, isKilled := r.applications, r.random.IntN(3) > 0
	if isKilled {
		r.logf("%s is lost", r.active.name)
		r.active.kill()
		old.stop()
	}
	if r.random.IntN(2) == 0 {
		r.beginRandomFault(r.standby)
	}
	var report admin.MirrorReport
	r.repeatMirrors("failover --yes "+r.active.name, func(res *result) { res.decode(&report) })
	records := r.snapshotOf(r.standby)
	r.check("failover report", r.ledger.checkReport(&report, records))
	r.checkCopiedOffsets(&report)
	r.switchOver(records)
	if isKilled {
		r.hold(time.Second, 4*time.Second)
		r.standby.launch("start")
		r.standby.awaitReady()
	}
	return old
}

func (r *recovery) switchOver(records snapshot) {
	r.ledger.beginTerm(records)
	r.active, r.standby = r.standby, r.active
	r.applications = r.startApplications(r.active)
}

// failBack makes the old source follow the active cluster. The disaster has begun at the given time.
func (r *recovery) failBack(old *applications, began time.Time) {
	if r.random.IntN(3) == 0 {
		old.stopProducers()
		r.expireInOldSource(began)
	}
	r.follow("failback "+r.active.name+" "+r.active.asSource, old)
	old.stop()
}

// expireInOldSource lets the old source delete records that the active cluster keeps. In some runs, the retention stays
// short, and usually deletes all common records. In the others, it deletes only records from well before the disaster,
// so that the logs still overlap and only their starts show the loss.
func (r *recovery) expireInOldSource(disaster time.Time) {
	const alter = "topics alter %s -c retention.ms=%d -y"
	topic := pick(r.platform, consumedTopics...)
	retention, keepsOverlap := 10*time.Second, r.random.IntN(3) > 0
	if keepsOverlap {
		retention = time.Since(disaster) + 5*time.Second
	}
	r.logf("%s has a retention of %.0f s in %s", topic, retention.Seconds(), r.standby.name)
	r.standby.command(alter, topic, retention.Milliseconds())
	r.hold(2*time.Second, 3*time.Second)
	if keepsOverlap {
		r.standby.command(alter, topic, time.Hour.Milliseconds())
	}
	r.ledger.locked(func() {
		for _, e := range r.ledger.entries {
			e.hasExpired = e.hasExpired || e.topic == topic && e.term < r.ledger.term
		}
	})
}

// follow runs a failback or a resync during a fault, and appends the committed records that it has saved. It stops the
// consumers in the standby only if the command asks for that. old may be nil.
func (r *recovery) follow(line string, old *applications) {
	s, isReading := r.standby, true
	before := r.offsetsOf(s, s.localGroup())
	r.beginRandomFault(r.sites()...)
	var printed strings.Builder
	var plan struct {
		Files []struct {
			Path    string
			Records int
		}
	}
	see := func(res *result) {
		printed.WriteString(res.stderr.String() + res.stdout.String())
		res.decode(&plan)
		if strings.Contains(res.stderr.String(), admin.ErrRunningConsumers.Error()) && isReading {
			isReading = false
			s.readers.stop()
			if old != nil {
				old.stopConsumers()
			}
		}
	}
	see(r.runMirrors(r.ctx, line+" --dry-run", r.attemptTimeout))
	r.repeatMirrors(line+" --yes --save "+r.saved.dir, see)
	r.endFault()
	for _, f := range plan.Files {
		if n := len(r.readSaved(f.Path)); n != f.Records {
			r.check("saved count", fmt.Errorf("%s has %d records, and not %d", f.Path, n, f.Records))
		}
	}
	r.await("the offsets of "+s.localGroup()+" in each partition", func(context.Context) error {
		if after := r.offsetsOf(s, s.localGroup()); len(after) < len(before) {
			return fmt.Errorf("it has %v, and had %v", after, before)
		}
		return nil
	})
	if !isReading {
		r.startReaders(s)
	}
	r.restoreSaved(printed.String())
}

// savedFiles is the directory of --save.
type savedFiles struct {
	dir string
	// isKnown has the files that the operator has dealt with.
	isKnown map[string]bool
}

// readSaved returns the IDs of the records in a file.
func (r *recovery) readSaved(path string) (ids []string) {
	for line := range bytes.Lines(must.Get(os.ReadFile(path))(r.t)) {
		var saved struct{ Key, Value string }
		must.OK(r.t, json.Unmarshal(line, &saved))
		ids = append(ids, recordID([]byte(saved.Key), []byte(saved.Value)))
	}
	return ids
}

// restoreSaved checks the new files of one failback, which has printed the given text. It produces the committed
// records in the active cluster, and notes the others in the ledger.
func (r *recovery) restoreSaved(printed string) {
	savedIn := map[string]string{}
	for _, path := range must.Get(filepath.Glob(filepath.Join(r.saved.dir, "*.jsonl")))(r.t) {
		if r.saved.isKnown[path] {
			continue
		}
		r.saved.isKnown[path] = true
		kind, ids := filepath.Ext(strings.TrimSuffix(path, ".jsonl"))[1:], r.readSaved(path)
		r.logf("%d %s records were saved", len(ids), kind)
		r.counts[kind+" records saved"] += len(ids)
		var errs []error
		if !strings.Contains(printed, path) {
			errs = append(errs, fmt.Errorf("no run of the command has named %s", path))
		}
		for _, id := range ids {
			if other := savedIn[kind+id]; other != "" {
				errs = append(errs, fmt.Errorf("%s is both in %s and in %s", id, other, path))
			}
			savedIn[kind+id] = path
		}
		r.check("saved file", errors.Join(errs[:min(len(errs), 5)]...))
		if kind == string(admin.DiscardCommitted) {
			r.produceFile(path)
		} else if kind != "internal" {
			r.ledger.locked(func() {
				for _, id := range ids {
					r.ledger.entries[id].files = append(r.ledger.entries[id].files, path)
				}
			})
		}
	}
}

// produceFile runs the command only once, because it is not idempotent.
func (r *recovery) produceFile(path string) {
	r.active.command("cluster health --wait 50s")
	_, err := r.active.tryCommand(r.ctx, "produce -i json -f "+path, "")
	must.OK(r.t, err)
}

// promote moves the applications to the standby. They are stopped while the command is waiting for them. Just before,
// the source gets a new topic.
func (r *recovery) promote(newTopic string) {
	r.produceInNewTopic(newTopic)
	line := "promote " + r.active.name
	if !r.excludesLocalGroups {
		line += " --ignore-consumers"
	}
	r.beginRandomFault(r.sites()...)
	var report admin.MirrorReport
	if res := r.runMirrors(r.ctx, line+" --dry-run", r.attemptTimeout); res.err == nil && res.decode(&report) {
		r.check("promote --dry-run", r.ledger.checkEnds(report.Topics, res.began))
	}
	stopping := time.AfterFunc(time.Duration(r.random.Int64N(int64(3*time.Second))), r.applications.stop)
	defer stopping.Stop()
	var began time.Time
	r.repeatMirrors(line, func(res *result) {
		report = admin.MirrorReport{}
		res.decode(&report)
		began = res.began
	})
	r.applications.stop()
	records := r.snapshotOf(r.standby)
	r.check("promotion", r.ledger.checkPromotion(&report, began, records))
	r.checkCopiedOffsets(&report)
	if u := report.Unselected; u != nil && r.active.name == "east" && !slices.Contains(u.Topics, unselectedTopic) {
		r.check("unselected topics", fmt.Errorf("the report names only %v", u.Topics))
	}
	r.switchOver(records)
}

func (r *recovery) produceInNewTopic(topic string) {
	r.active.createTopic(topic)
	record, e := r.ledger.newRecord(topic, new(committed), nil, false)
	cl := r.active.connect(kgo.UnknownTopicRetries(-1))
	defer cl.Close()
	must.OK(r.t, cl.ProduceSync(r.ctx, record).FirstErr())
	r.ledger.locked(func() { e.place(r.ledger.term, record) })
}

// offsetsOf returns the committed offsets of a consumer group.
func (r *recovery) offsetsOf(s *site, group string) (offsets partitionOffsets) {
	r.await("the offsets of "+group, func(ctx context.Context) error {
		fetched, err := kadm.NewClient(s.admin).FetchOffsets(ctx, group)
		offsets = partitionOffsets{}
		fetched.Each(func(o kadm.OffsetResponse) {
			offsets[partitionOf(&kgo.Record{Topic: o.Topic, Partition: o.Partition})] = o.At
		})
		return errors.Join(err, fetched.Error())
	})
	return offsets
}
