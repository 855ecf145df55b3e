package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// maxDrillDelay is the lag from which a drill warns, and the time for which a mirror's sync may be overdue.
const maxDrillDelay = time.Minute

// DrillCheck is the result of one check of a drill.
type DrillCheck struct {
	Name string `json:"name"`
	// Status is StatusFailed if Verdict is disproven, and StatusUnknown if it is unknown. Otherwise it is StatusPassed
	// or StatusWarning.
	Status  string          `json:"status"`
	Verdict verdict.Verdict `json:"verdict"`
	// Summary tells what the check has verified, or names its first problems.
	Summary  string   `json:"summary"`
	Failures []string `json:"failures,omitempty"`
	// Unchecked lists what the check could not find out.
	Unchecked []string `json:"unchecked,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
}

// These are the statuses of a DrillCheck that has not failed.
const (
	StatusPassed  = "passed"
	StatusWarning = "warning"
	StatusUnknown = "unknown"
)

func (c *DrillCheck) failf(format string, args ...any) {
	c.Failures = append(c.Failures, fmt.Sprintf(format, args...))
}

func (c *DrillCheck) unknownf(format string, args ...any) {
	c.Unchecked = append(c.Unchecked, fmt.Sprintf(format, args...))
}

// addError adds the failure of something that applications would do too. If the drill's user lacks a permission, it is
// unknown whether that would work for them.
func (c *DrillCheck) addError(err error) {
	if errors.Is(toError(err), ErrUnauthorized) {
		c.unknownf("%v", err)
	} else if err != nil {
		c.failf("%v", err)
	}
}

// conclude sets the verdict and the status of a check that began at a time.
func (c *DrillCheck) conclude(began time.Time) {
	c.Verdict, c.Status = verdict.Prove(began), StatusPassed
	switch {
	case len(c.Failures) > 0:
		c.Status, c.Summary = StatusFailed, someOf(c.Failures)
		c.Verdict = verdict.Disprove(began, "%s", c.Summary)
	case len(c.Unchecked) > 0:
		c.Status, c.Summary = StatusUnknown, someOf(c.Unchecked)
		c.Verdict = verdict.Unknownf("%s", c.Summary)
	case len(c.Warnings) > 0:
		c.Status, c.Summary = StatusWarning, someOf(c.Warnings)
	}
}

func (c *DrillCheck) warnf(format string, args ...any) {
	c.Warnings = append(c.Warnings, fmt.Sprintf(format, args...))
}

// drill holds the state that the checks of one drill share.
type drill struct {
	client *Client
	mirror *mirrortag.Mirror
	// selection is the one that the caller has passed.
	selection mirrortag.Selection
	// topics names the topics that are being mirrored.
	topics []string
	// schemaIDs maps a subject to the schema IDs with which the sampled keys or values seem to start.
	schemaIDs map[string]map[int32]bool
}

// DrillMirror checks that applications could use this cluster after a failover. The mirror keeps running, and its
// topics and groups do not change. Failed checks cause an error of kind ErrPartial. A check whose result is unknown
// causes no error, so the caller must look at the verdicts.
func (cl *Client) DrillMirror(ctx context.Context, sel mirrortag.Selection) (checks []DrillCheck, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	d := &drill{client: cl, selection: sel, schemaIDs: map[string]map[int32]bool{}}
	if d.mirror, err = cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: sel}); err != nil {
		return nil, err
	}
	for _, t := range d.mirror.Topics {
		if t.State == mirrortag.Mirroring {
			d.topics = append(d.topics, t.Name)
		}
	}
	if len(d.topics) == 0 {
		return nil, withHint(fmt.Errorf("the mirror %s copies no topic", sel.Mirror),
			"'moldau mirrors describe %s' shows its state", sel.Mirror)
	}
	return d.run(ctx)
}

func (d *drill) run(ctx context.Context) (checks []DrillCheck, _ error) {
	var failedNames []string
	for _, step := range []struct {
		name string
		// run returns an error if it cannot finish the check.
		run func(context.Context, *DrillCheck) error
	}{
		{"lag", d.checkLag},
		{"sync", d.checkSync},
		{"source", d.checkSource},
		{"replicas", d.checkReplicas},
		{"records", d.checkRecords},
		{"groups", d.checkGroups},
		{"schemas", d.checkSchemas},
		{"writes", d.checkWrites},
		{"users", d.checkUsers},
	} {
		d.client.progressf("checking the %s", step.name)
		c, began := DrillCheck{Name: step.name}, d.client.opts.Now()
		if err := step.run(ctx, &c); ctx.Err() != nil {
			return nil, ctx.Err()
		} else if err != nil {
			c.unknownf("%v", err)
		}
		c.conclude(began)
		if c.Status == StatusFailed {
			failedNames = append(failedNames, c.Name)
		}
		checks = append(checks, c)
	}
	var failed failures
	if len(failedNames) > 0 {
		failed.add(errors.New(strings.Join(failedNames, ", ")), "the drill has failed")
	}
	return checks, failed.partialError()
}

// FormatMirrorLag formats a lag as "12 records, 1.5s" or "unknown".
func FormatMirrorLag(lag mirrortag.Lag) string {
	if lag == mirrortag.UnknownLag {
		return "unknown"
	}
	return human.Count(lag.Records, "record") + ", " + human.Duration(time.Duration(lag.Ms)*time.Millisecond)
}

func (d *drill) checkLag(_ context.Context, c *DrillCheck) error {
	c.Summary = FormatMirrorLag(d.mirror.Lag)
	for _, t := range d.mirror.Topics {
		switch {
		case t.State == mirrortag.Stopped:
			c.warnf("%s is no longer mirrored", t.Name)
		case t.State != mirrortag.Mirroring:
			c.failf("%s is %s", t.Name, t.State)
		case slices.ContainsFunc(t.Partitions, isHalted):
			c.failf("%s: %s", t.Name, t.Error)
		case t.Lag == mirrortag.UnknownLag:
			c.unknownf("%s: %s", t.Name, cmp.Or(t.Error, "the lag is unknown"))
		case t.Lag.Ms >= maxDrillDelay.Milliseconds():
			c.warnf("%s is behind (%s)", t.Name, FormatMirrorLag(t.Lag))
		case t.HasSkippedRecently(d.client.opts.Now()):
			c.warnf("%s has missed %s", t.Name, human.Count(t.Skipped, "offset"))
		}
	}
	if d.mirror.Lag == mirrortag.UnknownLag && len(c.Unchecked) == 0 && len(c.Failures) == 0 {
		c.unknownf("the lag of a topic that has no copy is unknown")
	}
	return nil
}

// MirrorSyncProblems returns the reasons why the topics, settings, ACLs or group offsets of a mirror are out of date.
func MirrorSyncProblems(m *mirrortag.Mirror, now time.Time) (problems []string) {
	switch {
	case m.IsStopped:
		return nil
	case m.Sync.Error != "":
		problems = append(problems, m.Sync.Error)
	case m.Sync.SyncedAtMs == 0:
		problems = append(problems, "the age of the group offsets is unknown until the next sync")
	case now.Sub(time.UnixMilli(m.Sync.SyncedAtMs)) > m.Spec.SyncInterval()+maxDrillDelay:
		problems = append(problems, "the group offsets are from "+timeAndAge(m.Sync.SyncedAtMs, now))
	}
	for _, p := range m.Sync.Problems {
		problems = append(problems, p.Message)
	}
	return problems
}

func (d *drill) checkSync(ctx context.Context, c *DrillCheck) error {
	age := max(d.client.opts.Now().Sub(time.UnixMilli(d.mirror.Sync.SyncedAtMs)), 0)
	c.Summary = "topics, settings and group offsets were copied " + human.Duration(age.Round(time.Second)) + " ago"
	if names := unselectedNames(d.mirror.Sync.Unselected); len(names) > 0 {
		c.Summary += "; not selected: " + someOf(names)
	}
	c.Failures = MirrorSyncProblems(d.mirror, d.client.opts.Now())
	if d.mirror.IsStopped && d.mirror.Sync.SyncedAtMs == 0 {
		c.unknownf("the age of the group offsets is unknown")
	}
	if d.mirror.Sync.OffsetsAhead {
		c.warnf("the group offsets are ahead of the records")
	}
	if len(c.Failures) > 0 {
		return nil
	}
	uncopied, err := d.findUncopied(ctx)
	for _, p := range uncopied {
		c.failf("%s", p.Message)
	}
	return err
}

// findUncopied returns the topics and partitions of the source that have no copy. With the default sync interval, those
// that have just been created get theirs within the wait.
func (d *drill) findUncopied(ctx context.Context) ([]mirrortag.Problem, error) {
	first, err := callMirror(ctx, d.client, mirrortag.Uncopied, d.selection)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	if err := pause.For(ctx, 2*time.Second); err != nil {
		return nil, err
	}
	second, err := callMirror(ctx, d.client, mirrortag.Uncopied, d.selection)
	return slices.DeleteFunc(second, func(p mirrortag.Problem) bool {
		return !slices.ContainsFunc(first, func(earlier mirrortag.Problem) bool { return earlier.Topic == p.Topic })
	}), err
}

func (d *drill) checkSource(ctx context.Context, c *DrillCheck) error {
	differences, err := d.client.compareCopies(ctx, d.mirror)
	for _, difference := range differences {
		if v := difference.Verdict; v.Result == verdict.Disproven {
			c.failf("%s", v.Reason)
		} else if !v.IsProven() {
			c.unknownf("%s", unprovenReason(&difference))
		}
	}
	c.Summary = "no divergence in " + human.Count(len(differences), "topic")
	return err
}

func (d *drill) checkReplicas(ctx context.Context, c *DrillCheck) error {
	status, err := d.client.ClusterStatus(ctx)
	if err != nil {
		return err
	}
	for _, p := range status.Health.unhealthy {
		switch name := partitionName(p.Topic, p.Partition); {
		case !slices.Contains(d.topics, p.Topic):
		case p.State == StateUnderReplicated:
			c.warnf("%s is %s", name, p.State)
		default:
			c.failf("%s is %s", name, p.State)
		}
	}
	c.Summary = "each partition has a leader and enough in-sync replicas"
	return nil
}

// checkWrites uses both coordinators. A standby may never have needed them, so it may be unable to create their topics.
func (d *drill) checkWrites(ctx context.Context, c *DrillCheck) error {
	c.Summary = "committed a transaction and an offset on a temporary topic"
	c.addError(d.tryWrites(ctx, c))
	return nil
}

func (d *drill) tryWrites(ctx context.Context, c *DrillCheck) error {
	ctx, cancel := context.WithTimeout(ctx, 2*d.client.opts.RequestTimeout)
	defer cancel()
	name := mirrortag.DrillPrefix + strings.ToLower(rand.Text()[:8])
	defer d.cleanUp(ctx, name, c)
	create := CreateTopicsRequest{Names: []string{name}, Partitions: 1, ReplicationFactor: ClusterDefault}
	if _, err := d.client.CreateTopics(ctx, create); err != nil {
		return err
	}
	if err := d.writeTransaction(ctx, name); err != nil {
		return fmt.Errorf("write a transaction: %w", client.ExplainError(err, ""))
	}
	var offsets kadm.Offsets
	offsets.AddOffset(name, 0, 1, -1)
	commit := func() error { return d.client.kadm.CommitAllOffsets(ctx, name, offsets) }
	if err := d.client.retryCoordinator(ctx, commit); err != nil {
		return fmt.Errorf("commit an offset: %w", client.ExplainError(err, ""))
	}
	return nil
}

// writeTransaction commits one record to an empty topic, and reads it back.
func (d *drill) writeTransaction(ctx context.Context, name string) error {
	producer, err := kgo.NewClient(append(slices.Clone(d.client.kgo.Opts()), kgo.TransactionalID(name))...)
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceAll(ctx, producer, []*kgo.Record{{Topic: name, Key: []byte("drill")}}); err != nil {
		return err
	}
	if err := client.CommitTransaction(ctx, producer); err != nil {
		return err
	}
	topic, err := fetch.Lookup(ctx, d.client.kgo, name, fetch.Options{AwaitTransactions: true, Retries: discardRetries})
	if err != nil {
		return err
	}
	chunk, err := topic.Next(ctx, 0, fetch.Position{}, 1)
	if err == nil && len(chunk.Records) == 0 {
		return errors.New("the committed record is not visible")
	}
	return err
}

// cleanUp deletes the temporary group and topic, even if ctx has ended.
func (d *drill) cleanUp(ctx context.Context, name string, c *DrillCheck) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.client.opts.RequestTimeout)
	defer cancel()
	topicErr := d.client.DeleteTopics(ctx, &Plan[DeletedTopic]{Items: []DeletedTopic{{Topic: name}}})
	_, groupErr := d.client.kadm.DeleteGroup(ctx, name)
	for _, err := range []error{topicErr, toError(groupErr)} {
		if err != nil && !errors.Is(err, ErrNotFound) {
			c.warnf("%s was not deleted: %v", name, err)
		}
	}
}

// checkUsers only warns, because a principal can also log in with a certificate, a token or Kerberos.
func (d *drill) checkUsers(ctx context.Context, c *DrillCheck) error {
	bindings, err := readACLs(ctx, d.client.kgo)
	if errors.Is(err, kerr.SecurityDisabled) {
		c.Summary = "the cluster has no ACLs"
		return nil
	}
	users, usersErr := d.client.ListUsers(ctx)
	if err := cmp.Or(err, usersErr); err != nil {
		return err
	}
	seen := map[string]bool{acl.WildcardPrincipal: true, "User:ANONYMOUS": true}
	for _, u := range users {
		seen["User:"+u.User] = true
	}
	for _, b := range bindings {
		if b.Permission == acl.Allow && !seen[b.Principal] {
			seen[b.Principal] = true
			c.warnf("%s has ACLs but no password here", b.Principal)
		}
	}
	c.Summary = "each principal in the ACLs has a password"
	return nil
}
