package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/engine/scan"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// defineQuery proposes a new persistent query, or a new version of one.
func (p *proposal) defineQuery() (err error) {
	d := p.change.Query
	q := &definitions.Query{Owner: p.call.user.Principal, Target: cmp.Or(p.change.Source, d.Sink).Name}
	q.ID = cmp.Or(strings.ToUpper(d.ID), fmt.Sprintf("%s_%s_%d", d.Kind, identifier(q.Target), p.state.Offset))
	if d.ID == "" && d.Kind == planner.InsertInto {
		q.ID = fmt.Sprintf("%s_%d", d.Kind, p.state.Offset)
	}
	var source *definitions.Source
	var old *definitions.Query
	if p.change.Source != nil {
		if source, err = p.newSource(); err != nil {
			return err
		}
		old, q.ID, q.Owner = p.state.Queries[source.QueryID], cmp.Or(source.QueryID, q.ID), source.Owner
	}
	if q.Current, err = p.newVersion(q.ID); err != nil {
		return err
	}
	if err := p.inheritReplicas(q.Current.Inputs()); err != nil {
		return err
	}
	p.allowTimeAhead(q.Current.Outputs())
	p.result.QueryID, p.result.Message = q.ID, "Created query with ID "+q.ID
	if source != nil {
		source.QueryID, source.Inputs = q.ID, q.Current.Inputs()
		p.records = append(p.records, source.Record())
	}
	if old != nil {
		return p.replaceQuery(old, q.Current, source)
	}
	if p.state.Queries[q.ID] != nil {
		return types.ErrConflict.Errorf("the query ID %s is taken", q.ID).WithHint("choose another QUERY_ID")
	}
	if err := p.call.checkQueryLimit(p.state, q.Owner); err != nil {
		return err
	}
	p.records = append(p.records, q.Record())
	return p.warnOfOldRows(d.Sink)
}

// allowTimeAhead makes the new output topics accept the timestamps that the query accepts, and warns of the others.
func (p *proposal) allowTimeAhead(outputs []string) {
	s := p.call.settings
	for _, name := range outputs {
		if i := slices.IndexFunc(p.topics, func(t planner.Topic) bool { return t.Name == name }); i >= 0 {
			p.topics[i].Configs = s.topicConfigs(p.topics[i].Configs)
		} else if s.timeAhead > defaultTimeAhead {
			p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("Topic %s already exists. If its "+
				"message.timestamp.after.max.ms is less than %d, a row from the future stops the query.",
				name, s.timeAhead.Milliseconds()))
		}
	}
}

// warnOfOldRows warns if the topic of a new table has records, usually from a table that was dropped.
func (p *proposal) warnOfOldRows(sink *catalog.Source) error {
	if sink == nil || sink.Kind != catalog.Table || p.change.CreateTopic != nil {
		return nil
	}
	topic, err := scan.Open(p.call.ctx, p.call.engine.cluster.client, sink.Topic)
	if err == nil && slices.ContainsFunc(topic.Partitions, func(r fetch.Range) bool { return r.Start < r.End }) {
		p.change.Warnings = append(p.change.Warnings, fmt.Sprintf("Topic %s already has records. Scans and other "+
			"queries see them as rows of the table, but lookups by key do not. To start with an empty table, "+
			"drop it with DELETE TOPIC and create it again.", sink.Topic))
	}
	return err
}

// identifier returns the start of a name in a form that needs no quotes in SQL, and that is legal in a topic name.
func identifier(name string) string {
	const maxLength = 64
	legal := strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToUpper(name))
	return legal[:min(len(legal), maxLength)]
}

// newVersion authorizes the statement's query, and fixes its start offsets. A record that is written after the
// statement is therefore processed, however late the query starts.
func (p *proposal) newVersion(queryID string) (definitions.Version, error) {
	group := fmt.Sprintf("%s%s-%s-%08x",
		api.InternalPrefix, p.call.config.ServiceID, identifier(queryID), rand.Uint32())
	v := definitions.Version{
		Group: group, CreatorKnownAtMs: p.call.user.KnownAtMs,
		Creator: p.call.user.Principal, Statement: p.call.text, Plan: p.change.Query, Start: definitions.Offsets{},
		IdleTimeout: p.call.settings.idleTimeout, CommitInterval: p.call.settings.commitInterval,
		TopicIDs: map[string][16]byte{}, StartEpochs: map[string][]int32{},
	}
	if _, err := p.call.grantVersion(p.call.ctx, &v); err != nil {
		return v, err
	}
	if p.state.FormsCycle(&v) {
		return v, types.ErrInvalid.Errorf("the output of the query would reach its own input").
			WithHint("write to a topic from which none of its sources is derived")
	}
	for _, name := range v.Inputs() {
		if v.ReadsAsTable(name) {
			continue
		}
		topic, err := scan.Open(p.call.ctx, p.call.engine.cluster.client, name)
		if name == p.call.config.logTopic() && errors.Is(err, fetch.ErrNoTopic) {
			continue // The query creates the topic when it starts.
		} else if err != nil {
			return v, err
		}
		v.TopicIDs[name] = topic.ID
		if p.call.settings.offsetReset != "earliest" {
			v.Start[name], v.StartEpochs[name] = topic.Ends(), topic.LeaderEpochs()
		}
	}
	return v, p.addDeadLetterTopic(v.Plan.DeadLetterTopic)
}

func (p *proposal) addDeadLetterTopic(name string) error {
	if name == "" {
		return nil
	}
	_, exists, err := userCatalog{p.call, p.state}.Topic(p.call.ctx, name)
	if err == nil && !exists {
		p.topics = append(p.topics, planner.Topic{Name: name, Partitions: -1, Replicas: -1})
	}
	return err
}

// inheritReplicas copies the highest replication factor of the inputs to the new topics, unless the statement
// sets one. With the broker's default, which is often 1, the loss of one node would stop the query.
func (p *proposal) inheritReplicas(inputs []string) error {
	var replicas int16
	for _, name := range inputs {
		topic, _, err := p.call.engine.cluster.describeTopic(p.call.ctx, name)
		if err != nil {
			return err
		}
		replicas = max(replicas, topic.replicas)
	}
	for i, topic := range p.topics {
		if topic.Replicas < 0 && replicas > 0 {
			p.topics[i].Replicas = replicas
		}
	}
	return nil
}

// replaceQuery proposes a replacement. The definition of the running version cancels a replacement instead.
func (p *proposal) replaceQuery(q *definitions.Query, next definitions.Version, sink *definitions.Source) (err error) {
	if sink.Kind == catalog.Stream || p.call.settings.offsetReset != "earliest" {
		for _, topic := range q.Current.Inputs() {
			if slices.Contains(next.Inputs(), topic) && !next.ReadsAsTable(topic) {
				next.Start[topic], next.StartEpochs[topic] = q.Current.Start[topic], q.Current.StartEpochs[topic]
			}
			if isRecreated(topic, &q.Current, &next) {
				delete(next.Start, topic)
			}
		}
	}
	// The statement of a version from release 0.3 now has another plan, but must still cancel a replacement.
	cancelsForOldVersion := q.Replacement != nil && next.Statement == q.Current.Statement &&
		q.Current.Plan.IsLegacy() && !next.Plan.IsLegacy() && !next.IsEquivalent(&q.Replacement.Next)
	switch {
	case next.IsEquivalent(&q.Current), cancelsForOldVersion:
		// The version keeps its creator, who may be a deleted user with the same name.
		if _, err := p.call.engine.accessOf(creatorOf(&q.Current)).grantVersion(p.call.ctx, &q.Current); err != nil {
			return err
		}
		p.result.Message = fmt.Sprintf("Query %s keeps its current version", q.ID)
		p.records, err = q.Replace(nil)
		if sink.Statement != p.state.Sources[sink.Name].Statement {
			p.records = append(p.records, sink.Record()) // Otherwise `moldau apply` would report a change forever.
		}
		return err
	case q.Replacement != nil && next.IsEquivalent(&q.Replacement.Next):
		p.records, p.result.Message = nil, fmt.Sprintf("Query %s is already building this version", q.ID)
		if r := *q.Replacement; sink.Statement != r.Source.Statement {
			r.Source = *sink
			p.records = q.Advance(r)
		}
		return nil
	case q.IsPaused:
		p.change.Warnings = append(p.change.Warnings, "The query is paused. The new version is built after RESUME.")
	}
	if err := p.checkReplacement(q, &next, sink.Source); err != nil {
		return err
	}
	p.result.Message = "Created a new version of query " + q.ID
	p.records, err = q.Replace(&definitions.Replacement{
		Next: next, Source: *sink, Phase: definitions.Preparing, Driver: p.call.config.Host.Address(),
	})
	return err
}

// isRecreated reports whether two versions were created for different topics of the same name.
func isRecreated(topic string, old, next *definitions.Version) bool {
	id, isKnown := old.TopicIDs[topic]
	return isKnown && id != next.TopicIDs[topic]
}

// checkReplacement rejects a new version that readers of the sink could not follow.
func (p *proposal) checkReplacement(q *definitions.Query, next *definitions.Version, sink *catalog.Source) error {
	old := p.state.Sources[sink.Name]
	reject := func(reason string) error {
		return types.ErrInvalid.Errorf("cannot replace %s, because %s", sink.Name, reason).
			WithHint("create the new version under another name")
	}
	if dependents := p.state.Dependents(old); len(dependents) > 0 {
		for _, column := range old.Columns {
			if !slices.ContainsFunc(sink.Columns, func(c catalog.Column) bool {
				return c.Name == column.Name && c.Role == column.Role && c.Type.Equal(column.Type)
			}) {
				return types.ErrInvalid.Errorf("cannot replace %s, because column %s would change for %s",
					sink.Name, column.Name, p.call.nameQueries(dependents)).
					WithHint("keep the column with the type %s, or create the new version under another name",
						column.Type)
			}
		}
	}
	for _, v := range []*definitions.Version{&q.Current, next} {
		// Such a join emits a row when time passes, and not at an input offset. No cut could divide its output exactly.
		if sink.Kind == catalog.Stream && hasDelayedJoin(v.Statement) {
			return reject("an outer join with a GRACE PERIOD could lose or repeat rows at the switch")
		}
	}
	return p.checkDeletedInput(&q.Current, next, sink)
}

// hasDelayedJoin reports whether a CREATE AS statement holds rows without a partner until their join window closes.
func hasDelayedJoin(text string) bool {
	statement, _ := syntax.Parse(text) // The text has been parsed before.
	create, ok := statement.(*syntax.CreateAs)
	if !ok {
		return false
	}
	for join, ok := create.Query.From.(*syntax.Join); ok; join, ok = join.Left.(*syntax.Join) {
		if join.Kind != syntax.InnerJoin && join.Within != nil && join.Within.Grace != nil {
			return true
		}
	}
	return false
}

// checkDeletedInput keeps a table from losing the effect of expired records without the consent of the user.
func (p *proposal) checkDeletedInput(old, next *definitions.Version, sink *catalog.Source) error {
	for _, name := range next.Inputs() {
		if sink.Kind != catalog.Table || next.ReadsAsTable(name) {
			continue
		}
		topic, err := scan.Open(p.call.ctx, p.call.engine.cluster.client, name)
		if err != nil {
			return err
		}
		isCut := func(r fetch.Range) bool { return r.Start > next.Start[name][r.Partition] }
		hasLoss := slices.ContainsFunc(topic.Partitions, isCut) || isRecreated(name, old, next)
		if hasLoss && p.call.settings.offsetReset != "earliest" {
			return types.ErrInvalid.Errorf("topic %s no longer has its oldest records, so %s would lose their effect",
				name, sink.Name).WithHint("to accept that, first run SET 'auto.offset.reset' = 'earliest'")
		} else if hasLoss {
			p.change.Warnings = append(p.change.Warnings, fmt.Sprintf(
				"Topic %s no longer has its oldest records. The new version is computed from the rest.", name))
		}
	}
	return nil
}

// control runs TERMINATE, PAUSE and RESUME.
func (c *call) control(s *syntax.ControlQuery) (*api.Result, error) {
	result := &api.Result{Message: "Query " + strings.ToLower(string(s.Action)) + "d"}
	for _, running := range c.engine.transients.listPushes() {
		q := running.description
		if s.Action == syntax.Terminate && strings.EqualFold(q.ID, s.QueryID.Name) && c.mayManage(c.ctx, q.Owner) {
			running.cancel(errQueryEnded)
			return result, nil
		}
	}
	var records []definitions.Record
	err := c.engine.definitions.Change(c.ctx, func(state *definitions.State) ([]definitions.Record, error) {
		queries, err := c.controlledQueries(state, s)
		records = nil
		for _, q := range queries {
			switch {
			case q.Replacement.IsRewritingSink():
				return nil, types.ErrConflict.Errorf("query %s is switching to a new version", q.ID).
					WithHint("wait until SHOW QUERIES no longer shows the replacement, or drop the table")
			case s.Action == syntax.Terminate:
				records = append(records, state.Terminate(q)...)
			case s.Action == syntax.Pause:
				records = append(records, q.Pause()...)
			default:
				records = append(records, q.Resume()...)
			}
		}
		if s.All {
			result.Message = fmt.Sprintf("Queries %sd: %d", strings.ToLower(string(s.Action)), len(queries))
		}
		return records, err
	})
	if err != nil {
		return nil, err
	}
	c.settle(records, result)
	return result, nil
}

// controlledQueries returns the queries that a statement applies to. ALL stands for those that the user may manage.
func (c *call) controlledQueries(state *definitions.State, s *syntax.ControlQuery) ([]*definitions.Query, error) {
	if s.All {
		return slices.DeleteFunc(definitions.Sorted(state.Queries), func(q *definitions.Query) bool {
			return !c.mayManage(c.ctx, q.Owner)
		}), nil
	}
	q, err := c.findQuery(state, s.QueryID)
	if err == nil {
		err = c.requireOwner(c.ctx, q.ID, q.Owner)
	}
	if err != nil {
		return nil, err
	}
	return []*definitions.Query{q}, nil
}
