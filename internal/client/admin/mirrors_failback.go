package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// FailbackRequest selects local topics that are to follow the source of a mirror.
type FailbackRequest struct {
	mirrortag.Selection
	// Spec, if not nil, creates the mirror or replaces its definition. Otherwise the mirror must exist.
	Spec *mirrortag.Spec
	// Force accepts topics from which the source has not failed over. See mirrortag.Difference.IsOriginal.
	Force bool
}

// FailbackPlan lists the changes of a failback.
type FailbackPlan struct {
	Mirror string `json:"mirror"`
	// Topics lists the topics that are frozen, truncated and then mirrored.
	Topics []mirrortag.Difference `json:"topics"`
	// Following lists the topics that need no change, because they already follow the source.
	Following []string `json:"following"`
	// Discards has an entry for each partition that loses records.
	Discards []Discard `json:"discards"`

	put mirrortag.PutArgs
}

// SourceProperty returns a client property of the mirror's source.
func (p *FailbackPlan) SourceProperty(key string) string { return p.put.Spec.Source[key] }

// PlanFailback compares local topics with the source, and finds the records that they must discard to follow it. It
// changes nothing. The same operation resynchronizes a mirror that has stopped or halted.
func (cl *Client) PlanFailback(ctx context.Context, req FailbackRequest) (_ *FailbackPlan, err error) {
	defer convertError(&err)
	defer cl.progressDone()
	m, err := cl.DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: mirrortag.Selection{Mirror: req.Mirror}})
	isNew := errors.Is(err, ErrNotFound) && req.Spec != nil
	if isNew {
		m = new(mirrortag.Mirror)
	} else if err != nil {
		return nil, err
	}
	if req.Spec != nil {
		m.Spec = *req.Spec
	}
	if err := m.Spec.Validate(); err != nil {
		return nil, invalidf("%w", err)
	}
	cl.progressf("comparing the topics with the source")
	args := mirrortag.CompareArgs{Selection: req.Selection, Spec: req.Spec, Consumers: true}
	differences, err := callMirror(ctx, cl, mirrortag.Compare, args)
	if err != nil {
		return nil, err
	}
	if req.Spec != nil && len(differences) == 0 && (isNew || len(m.Topics) > 0) {
		return nil, withHint(invalidf("there is nothing to fail back, because no local topic can follow this source"),
			"check --from, or start a new copy with 'moldau mirrors create %s --from SOURCE'", req.Mirror)
	}
	if err := checkNoOriginals(differences); err != nil && !req.Force {
		return nil, err
	}
	plan := &FailbackPlan{
		Mirror: req.Mirror, Topics: []mirrortag.Difference{}, Following: []string{},
		put: mirrortag.PutArgs{Spec: m.Spec, Create: isNew, Restart: len(req.Topics) == 0, AcceptOtherCluster: true},
	}
	plan.addTopics(m, differences)
	if len(req.Topics) == 0 {
		cl.warnOfOmittedTopics(ctx, m, differences)
	} else {
		cl.warnOfOtherHalts(m, req.Topics)
	}
	cl.warnOfRefills(plan.Topics)
	if slices.ContainsFunc(plan.Topics, mayDiscardLocalWrites) {
		cl.warnf("the groups of this cluster may have written the discarded records, so a group that has not run " +
			"in the source goes back to its copy there, and processes its input again")
	}
	if err := checkNoConsumers(plan.Topics); err != nil {
		cl.warnf("%v; stop them, or the failback cannot finish", err)
	}
	if plan.Discards, err = cl.readDiscards(ctx, plan.Topics, nil); err != nil {
		return nil, err
	}
	return plan, nil
}

func (p *FailbackPlan) addTopics(m *mirrortag.Mirror, differences []mirrortag.Difference) {
	topics := mirrorTopicsByName(m)
	for _, d := range differences {
		if isFollowing(topics[d.Topic], d) {
			p.Following = append(p.Following, d.Topic)
		} else {
			p.Topics = append(p.Topics, d)
		}
	}
}

// warnOfOmittedTopics names the local topics that belong to the mirror or match its patterns, but were not compared.
func (cl *Client) warnOfOmittedTopics(ctx context.Context, m *mirrortag.Mirror, compared []mirrortag.Difference) {
	matches, filterErr := m.Spec.Topics.Compile()
	local, listErr := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl.kgo)
	if err := cmp.Or(filterErr, listErr); err != nil {
		cl.warnf("cannot check for topics that the source does not have: %v", err)
		return
	}
	omitted := mirrorTopicsByName(m)
	for _, t := range local.Topics {
		if t.Topic != nil && !kafka.IsInternal(*t.Topic) && matches(*t.Topic) {
			omitted[*t.Topic] = mirrortag.Topic{}
		}
	}
	for _, d := range compared {
		delete(omitted, d.Topic)
	}
	if len(omitted) > 0 {
		cl.warnf("these topics stay as they are, because the source lacks them or another mirror copies them: %s",
			someOf(sorts.SortedKeys(omitted)))
	}
}

func (cl *Client) warnOfOtherHalts(m *mirrortag.Mirror, selected []string) {
	var names []string
	for _, t := range m.Topics {
		if slices.ContainsFunc(t.Partitions, isHalted) && !slices.Contains(selected, t.Name) {
			names = append(names, t.Name)
		}
	}
	if len(names) > 0 {
		cl.warnf("these topics stay halted, because they are not selected: %s", someOf(names))
	}
}

func (cl *Client) warnOfRefills(differences []mirrortag.Difference) {
	var names []string
	for _, d := range differences {
		for _, p := range d.Partitions {
			if p.IsRefilled && d.Recopy == "" {
				names = append(names, partitionName(d.Topic, p.Partition))
			}
		}
	}
	if len(names) > 0 {
		cl.warnf("these partitions lack older records or values that the source has, so they are emptied and copied "+
			"again; only the source has their records until the mirror has caught up: %s", someOf(names))
	}
}

// mayDiscardLocalWrites reports whether a topic that is not being copied has records that the source lacks.
func mayDiscardLocalWrites(d mirrortag.Difference) bool {
	return d.State != mirrortag.Mirroring && d.HasOwnRecords()
}

// checkNoConsumers returns an error if a running consumer may have read records that are to be discarded.
func checkNoConsumers(differences []mirrortag.Difference) error {
	var names []string
	for _, d := range differences {
		for _, name := range d.Consumers {
			names = append(names, name+" ("+d.Topic+")")
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrRunningConsumers, someOf(names))
}

// ErrRunningConsumers indicates that a failback waits for local consumers to stop.
var ErrRunningConsumers = errors.New("running consumers would skip records after the truncation")

func checkNoOriginals(differences []mirrortag.Difference) error {
	var names []string
	var offsets int64
	for _, d := range differences {
		if d.IsOriginal {
			names = append(names, d.Topic)
			for _, p := range d.Partitions {
				offsets += p.End - p.Common
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	err := invalidf("this cluster may still be the active one for %s: the source has not taken over from it",
		someOf(names))
	discarded := "no records"
	if offsets > 0 {
		discarded = "up to " + human.Count(offsets, "record")
	}
	return withHint(err, "run the command against the cluster that is to become the standby; if that is this one, "+
		"--force makes the topics read-only and discards %s", discarded)
}

// isFollowing reports whether a topic follows the source, or will do so without a further call.
func isFollowing(t mirrortag.Topic, d mirrortag.Difference) bool {
	if t.State == "" {
		return false // The state in d may belong to another mirror.
	}
	return d.State == mirrortag.Truncating ||
		d.State == mirrortag.Mirroring && d.Verdict.IsProven() && !slices.ContainsFunc(t.Partitions, isHalted)
}

func isHalted(p mirrortag.Partition) bool { return p.Halt != "" }

// Failback makes the topics of the plan read-only, passes the records that they must discard to saver, truncates them,
// and waits until they are mirrored. Producers may have written since PlanFailback, so it updates the plan.
//
// Nothing is discarded before saver.Commit has succeeded. After an error, a new plan continues the failback, and may
// pass the same records again. Failback updates plan.Topics before it passes the first one.
func (cl *Client) Failback(ctx context.Context, plan *FailbackPlan, saver RecordSaver) (err error) {
	defer convertError(&err)
	defer cl.progressDone()
	if saver == nil {
		return invalidf("a failback needs a place for the discarded records")
	}
	if err := cl.PutMirror(ctx, plan.put); err != nil {
		return err
	}
	sel := mirrortag.Selection{Mirror: plan.Mirror}
	for _, d := range plan.Topics {
		sel.Topics = append(sel.Topics, d.Topic)
	}
	if len(sel.Topics) > 0 {
		defer cl.warnIfFailbackInterrupted(ctx)
		if _, err := callMirror(ctx, cl, mirrortag.Freeze, sel); err != nil {
			return err
		}
		if err := cl.saveAndResume(ctx, sel, plan, saver); err != nil {
			return withHint(err, "the topics are read-only now; repeat the command to continue, "+
				"or make them writable with 'moldau mirrors failover %s'", plan.Mirror)
		}
	}
	sel.Topics = append(sel.Topics, plan.Following...)
	if len(sel.Topics) == 0 {
		return nil
	}
	if err := cl.awaitMirrorState(ctx, sel, mirrortag.Mirroring); err != nil || len(plan.Topics) == 0 {
		return err
	}
	// Until its next sync, the mirror may copy nothing, and still reports the local topics as conflicts.
	if _, err := callMirror(ctx, cl, mirrortag.Sync, sel); err != nil {
		cl.warnf("the group offsets have not been copied yet: %v", err)
	}
	return nil
}

// warnIfFailbackInterrupted uses a warning, because an interrupted command does not print its error.
func (cl *Client) warnIfFailbackInterrupted(ctx context.Context) {
	if ctx.Err() != nil {
		cl.warnf("interrupted: the topics may stay frozen and read-only; repeat the command to continue")
	}
}

func (cl *Client) saveAndResume(
	ctx context.Context, sel mirrortag.Selection, plan *FailbackPlan, saver RecordSaver,
) (err error) {
	if plan.Topics, err = cl.compareFrozen(ctx, sel); err != nil {
		return err
	}
	if plan.Discards, err = cl.readDiscards(ctx, plan.Topics, saver); err == nil {
		err = saver.Commit()
	}
	if err != nil {
		return fmt.Errorf("save the records to discard: %w", err)
	}
	_, err = callMirror(ctx, cl, mirrortag.Resume, mirrortag.ResumeArgs{Mirror: sel.Mirror, Topics: plan.Topics})
	return err
}

// compareFrozen compares topics that were just frozen. It waits for a broker that does not know that yet, and for the
// consumers of the services that stop when a topic becomes read-only.
func (cl *Client) compareFrozen(ctx context.Context, sel mirrortag.Selection) ([]mirrortag.Difference, error) {
	cl.progressf("comparing the frozen topics with the source")
	for deadline := cl.opts.Now().Add(propagationTimeout); ; {
		args := mirrortag.CompareArgs{Selection: sel, Consumers: true}
		differences, err := callMirror(ctx, cl, mirrortag.Compare, args)
		i := slices.IndexFunc(differences, func(d mirrortag.Difference) bool { return d.State != mirrortag.Frozen })
		switch {
		case err != nil:
			return nil, err
		case len(differences) < len(sel.Topics):
			return nil, errors.New("a topic was deleted during the failback")
		case i < 0:
			err = checkNoConsumers(differences)
		default:
			err = fmt.Errorf("topic %s is no longer frozen", differences[i].Topic)
		}
		if err == nil || cl.opts.Now().After(deadline) {
			return differences, err
		}
		if err := pause.For(ctx, 2*pollInterval); err != nil {
			return nil, err
		}
	}
}
