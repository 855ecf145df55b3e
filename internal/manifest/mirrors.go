package manifest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/security/masking"
)

const bootstrapKey = "bootstrap.servers"

func (p *parser) mirror(e entry) Mirror {
	m := Mirror{at: e.at}
	if !p.mapping(e, fields{
		"name":               p.text(&m.Name),
		"source":             func(e entry) { m.Source = p.settings(e, acceptValue) },
		"secretEnv":          func(e entry) { m.SecretEnv = p.settings(e, checkVariableName) },
		"topics":             p.texts(&m.Topics),
		"excludeTopics":      p.texts(&m.ExcludeTopics),
		"groups":             p.texts(&m.Groups),
		"excludeGroups":      p.texts(&m.ExcludeGroups),
		"acls":               p.boolean(&m.ACLs),
		"skipSchemas":        p.boolean(&m.SkipSchemas),
		"skipDefinitions":    p.boolean(&m.SkipDefinitions),
		"throttle":           p.size(&m.Throttle),
		"replicationFactor":  p.number(&m.ReplicationFactor, 1, math.MaxInt16),
		"syncInterval":       p.text(&m.SyncInterval),
		"allowMissedDeletes": p.boolean(&m.AllowMissedDeletes),
	}) {
		return m
	}
	interval, err := time.ParseDuration(m.SyncInterval)
	if m.SyncInterval != "" && (err != nil || interval < time.Millisecond) {
		p.addf(e.at, "syncInterval must be a duration such as 500ms or 5s")
		return m
	}
	m.spec = mirrortag.Spec{
		Name:   m.Name,
		Source: p.withSecrets("source", m.Source, m.SecretEnv),
		Topics: mirrortag.Filter{Include: m.Topics, Exclude: m.ExcludeTopics},
		Groups: mirrortag.Filter{Include: m.Groups, Exclude: m.ExcludeGroups},
		ACLs:   m.ACLs, SkipSchemas: m.SkipSchemas, SkipDefinitions: m.SkipDefinitions,
		ThrottleBytesPerSecond: m.Throttle, ReplicationFactor: int16(m.ReplicationFactor),
		SyncIntervalMs: interval.Milliseconds(), AllowMissedDeletes: m.AllowMissedDeletes,
	}
	p.add(e.at, m.spec.Validate())
	p.declare("mirror "+m.Name, e.at)
	return m
}

// mirrorState describes an existing mirror.
type mirrorState struct {
	mirrortag.Mirror
	// changedKeys lists the source properties that have another value in the manifest. It is valid if isCompared.
	changedKeys []string
	isCompared  bool
}

func (m *mirrorState) hasReadOnlyTopics() bool {
	return slices.ContainsFunc(m.Topics, func(t mirrortag.Topic) bool { return t.State.IsReadOnly() })
}

// readMirrors leaves s.mirrors nil if the cluster does not support mirrors.
func (c *Cluster) readMirrors(ctx context.Context, s *state) error {
	mirrors, err := c.Admin.ListMirrors(ctx)
	switch {
	case errors.Is(err, rpc.ErrUnsupported):
		return nil
	case err != nil:
		return fmt.Errorf("list the mirrors: %w", err)
	}
	s.setMirrors(mirrors...)
	return nil
}

func (s *state) setMirrors(mirrors ...mirrortag.Mirror) {
	s.mirrors = map[string]*mirrorState{}
	s.mirrored = map[string]mirroredTopic{}
	for _, m := range mirrors {
		s.mirrors[m.Spec.Name] = &mirrorState{Mirror: m}
		for _, t := range m.Topics {
			s.mirrored[t.Name] = mirroredTopic{m.Spec.Name, t.State.IsReadOnly()}
		}
	}
}

// compareSources has the cluster compare the hidden properties of mirrors with the declared ones. It compares nothing
// if the caller may not change mirrors.
func (c *Cluster) compareSources(ctx context.Context, s *state, declared []Mirror) error {
	for _, m := range declared {
		have := s.mirrors[m.Name]
		if have == nil || len(hiddenKeys(have.Spec.Source)) == 0 {
			continue
		}
		keys, err := c.Admin.ChangedMirrorProperties(ctx, m.spec)
		switch {
		case errors.Is(err, admin.ErrUnauthorized):
			return nil
		case err != nil:
			return fmt.Errorf("compare the secrets of mirror %s: %w", m.Name, err)
		}
		have.changedKeys = keys
		have.isCompared = true
	}
	return nil
}

func hiddenKeys(source map[string]string) []string {
	return slices.DeleteFunc(sorts.SortedKeys(source), func(key string) bool { return source[key] != mirrortag.Hidden })
}

func (d *differ) mirrors() {
	if d.have.mirrors == nil && len(d.want.Mirrors) > 0 {
		d.addf(d.want.Mirrors[0].at, "the cluster does not support mirrors")
		d.hint("apply the file to the Moldau cluster that receives the records")
		return
	}
	undeclared := maps.Clone(d.have.mirrors)
	for _, m := range d.want.Mirrors {
		delete(undeclared, m.Name)
		d.mirror(m)
	}
	if !d.prunes(Mirrors) {
		return
	}
	for _, name := range sorts.SortedKeys(undeclared) {
		d.pruneMirror(name, undeclared[name])
	}
}

func (d *differ) pruneMirror(name string, have *mirrorState) {
	if have.hasReadOnlyTopics() {
		d.warnf("mirror %s is not pruned, because it has read-only topics; promote it or fail over first", name)
		return
	}
	if len(have.Topics) > 0 && (d.prunes(Topics) || d.prunes(ACLs)) {
		d.warnf("the next run will prune what mirror %s has copied, unless the file declares it", name)
	}
	d.plan(Change{
		Action: Delete, Kind: Mirrors, Resource: "mirror " + name,
		Details: []Detail{removed(bootstrapKey, have.Spec.Source[bootstrapKey])},
		phase:   deleteWorkPhase, op: deleteMirror(name),
	})
}

func (d *differ) mirror(m Mirror) {
	change := Change{Action: Update, Kind: Mirrors, Resource: "mirror " + m.Name, at: m.at, phase: mirrorPhase}
	have := d.have.mirrors[m.Name]
	if have == nil {
		change.Action = Create
		have = new(mirrorState)
		d.checkNewMirror(m)
	}
	m.spec.Source = maps.Clone(m.spec.Source)
	if !d.keepUnsetSecrets(change.Resource, m.SecretEnv, m.spec.Source, have.Spec.Source) {
		return
	}
	source := d.mirrorSource(m, have)
	change.Details = slices.Concat(source, mirrorOptions(&m.spec, &have.Spec))
	switch kept := hiddenKeys(m.spec.Source); {
	case len(change.Details) == 0:
	case have.IsStopped && !have.hasReadOnlyTopics():
		// The cluster would check the change against a source that may be lost, and the whole file would then fail.
		d.warnf("mirror %s is not changed, because it has been promoted or has failed over", m.Name)
	case len(source) > 0 && len(kept) > 0:
		d.addf(m.at, "the source of mirror %s can change only if all its secrets are given", m.Name)
		d.hint("set %s", cmp.Or(m.SecretEnv[kept[0]].Text, kept[0]))
	default:
		if len(kept) > 0 {
			m.spec.Source = have.Spec.Source // The cluster keeps its secrets only if all of them are hidden.
		}
		change.op = putMirror{Spec: m.spec, Create: change.Action == Create}
		d.plan(change)
	}
}

// mirrorSource returns the differences between the source properties, without their secrets.
func (d *differ) mirrorSource(m Mirror, have *mirrorState) (details []Detail) {
	show := func(key, value string) string {
		_, isSecret := m.SecretEnv[key]
		// The certificates are no secrets, but they are too long for a plan.
		return masking.Value(key, value, isSecret || masking.IsSecretName(key) || strings.Contains(value, "\n"))
	}
	for _, key := range sorts.SortedKeys(m.spec.Source) {
		value := m.spec.Source[key]
		switch old, exists := have.Spec.Source[key]; {
		case !exists:
			details = append(details, added(key, show(key, value)))
		case old == value:
		case old == mirrortag.Hidden && !have.isCompared:
			d.warnf("%s of mirror %s cannot be compared, because you may not change it", key, m.Name)
		case old == mirrortag.Hidden && !slices.Contains(have.changedKeys, key):
		case old == mirrortag.Hidden || show(key, old) == show(key, value):
			details = append(details, changed(key, mirrortag.Hidden, "(new)"))
		default:
			details = append(details, changed(key, show(key, old), show(key, value)))
		}
	}
	for _, key := range sorts.SortedKeys(have.Spec.Source) {
		if _, declared := m.spec.Source[key]; !declared {
			details = append(details, removed(key, show(key, have.Spec.Source[key])))
		}
	}
	return details
}

// mirrorOptions returns the differences between two mirrors, apart from their sources.
func mirrorOptions(want, have *mirrortag.Spec) (details []Detail) {
	values, old, defaults := optionsOf(want), optionsOf(have), optionsOf(new(mirrortag.Spec))
	for _, key := range sorts.SortedKeys(values) {
		switch {
		case values[key] == old[key]:
		case old[key] == defaults[key]:
			details = append(details, added(key, values[key]))
		case values[key] == defaults[key]:
			details = append(details, removed(key, old[key]))
		default:
			details = append(details, changed(key, old[key], values[key]))
		}
	}
	return details
}

// optionsOf returns a comparable value for each key of a mirror's entry, apart from its name and its source.
func optionsOf(s *mirrortag.Spec) map[string]any {
	return map[string]any{
		"topics":             fmt.Sprintf("%q", s.Topics.Include),
		"excludeTopics":      fmt.Sprintf("%q", s.Topics.Exclude),
		"groups":             fmt.Sprintf("%q", s.Groups.Include),
		"excludeGroups":      fmt.Sprintf("%q", s.Groups.Exclude),
		"acls":               s.ACLs,
		"skipSchemas":        s.SkipSchemas,
		"skipDefinitions":    s.SkipDefinitions,
		"throttle":           s.ThrottleBytesPerSecond,
		"replicationFactor":  s.ReplicationFactor,
		"syncInterval":       s.SyncInterval(),
		"allowMissedDeletes": s.AllowMissedDeletes,
	}
}

// putMirror creates or updates a mirror. Restart is never set, so a failover after the plan stays in effect.
type putMirror mirrortag.PutArgs

func (p putMirror) validate(ctx context.Context, c *Cluster) error {
	p.ValidateOnly = true
	return p.execute(ctx, c)
}

func (p putMirror) execute(ctx context.Context, c *Cluster) error {
	return c.Admin.PutMirror(ctx, mirrortag.PutArgs(p))
}

type deleteMirror string

func (deleteMirror) validate(context.Context, *Cluster) error { return nil }

func (m deleteMirror) execute(ctx context.Context, c *Cluster) error {
	return c.Admin.DeleteMirror(ctx, string(m))
}

func (e *exporter) mirrors() {
	if e.have.mirrors == nil {
		return
	}
	e.manifest.Mirrors = List[Mirror]{}
	variables := variableNames{}
	for _, name := range sorts.SortedKeys(e.have.mirrors) {
		have := e.have.mirrors[name]
		if have.IsStopped {
			e.warnf("mirror %s is stopped, but the file would start it in another cluster", name)
		}
		e.manifest.Mirrors = append(e.manifest.Mirrors, exportMirror(have.Spec, variables))
	}
}

func exportMirror(s mirrortag.Spec, variables variableNames) Mirror {
	m := Mirror{
		Name: s.Name, Source: Settings{}, SecretEnv: Settings{},
		Topics: s.Topics.Include, ExcludeTopics: s.Topics.Exclude,
		Groups: s.Groups.Include, ExcludeGroups: s.Groups.Exclude,
		ACLs: s.ACLs, SkipSchemas: s.SkipSchemas, SkipDefinitions: s.SkipDefinitions,
		Throttle: s.ThrottleBytesPerSecond, ReplicationFactor: int(s.ReplicationFactor),
		AllowMissedDeletes: s.AllowMissedDeletes,
	}
	if s.SyncIntervalMs != 0 {
		m.SyncInterval = s.SyncInterval().String()
	}
	for _, key := range sorts.SortedKeys(s.Source) {
		if value := s.Source[key]; value == mirrortag.Hidden {
			m.SecretEnv[key] = Value{Text: variables.assign("MIRROR_", s.Name+"\n"+key)}
		} else {
			m.Source[key] = Value{Text: value}
		}
	}
	return m
}
