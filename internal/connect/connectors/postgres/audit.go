package postgres

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
)

const mismatchAlert = "publication_mismatch"

// auditor compares the database with the settings, raises the alerts, and repairs a filtered publication. It is safe
// for concurrent use.
type auditor struct {
	source *source
	// results receives each result that differs from the previous one. The stream must see them all in their order,
	// because a table that was missing for a while has a gap.
	results chan auditResult

	// mu is held during an audit.
	mu   sync.Mutex
	last auditResult
}

type auditResult struct {
	survey incremental.Survey
	// streamed holds the streamed tables by their names.
	streamed map[string]streamedTable
	// position is the end of the WAL after the audit.
	position lsn
	// followsRepair is true if the connector may have altered the publication since the previous result.
	followsRepair bool
}

type streamedTable struct {
	tableInfo
	version tableVersion
}

func newAuditor(s *source) *auditor {
	const maxResults = 16
	return &auditor{source: s, results: make(chan auditResult, maxResults)}
}

// watch audits the database until ctx ends.
func (a *auditor) watch(ctx context.Context) {
	for pause.For(ctx, a.source.settings.Millis("status.update.interval.ms")) == nil {
		if err := a.auditAndRepair(ctx); err != nil && ctx.Err() == nil {
			a.source.task.Monitor.SetAlert(mismatchAlert, fmt.Sprintf("The publication cannot be checked: %v.", err))
		}
	}
}

func (a *auditor) audit(ctx context.Context, followsRepair bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	inv, err := a.inspectLocked(ctx, followsRepair)
	if err == nil {
		a.setAlerts(inv, nil)
	}
	return err
}

func (a *auditor) auditAndRepair(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	inv, err := a.inspectLocked(ctx, false)
	if err != nil {
		return err
	}
	var repairErr error
	if plan, err := a.source.planSafely(inv, nil); err == nil && inv.publication != nil && plan.changesPublication() {
		// A statement that waits for a lock would block the application's statements behind it.
		statements := strings.Join(plan.statements, "; ")
		repairErr = a.source.db.exec(ctx, "SET LOCAL lock_timeout = 1000; "+statements)
		if repairErr == nil {
			a.source.task.Logger.Info("Repaired the publication", "statements", statements)
		}
		if inv, err = a.inspectLocked(ctx, repairErr == nil); err != nil {
			return err
		}
	}
	a.setAlerts(inv, repairErr)
	return nil
}

// inspectLocked reads the catalog, and sends the result to the stream.
func (a *auditor) inspectLocked(ctx context.Context, followsRepair bool) (*inventory, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	inv, err := a.source.readInventory(ctx, a.source.db)
	if err != nil {
		return nil, err
	}
	result, err := a.source.resultOf(inv)
	if err != nil {
		return nil, err
	}
	if reflect.DeepEqual(result, a.last) {
		return inv, nil
	}
	server, err := readServer(ctx, a.source.db)
	if err != nil {
		return nil, err
	}
	select {
	case a.results <- auditResult{result.survey, result.streamed, lsn(server.Position), followsRepair}:
		a.last = result
	default: // The task is not polled. A later audit sends its result.
	}
	return inv, nil
}

func (s *source) resultOf(inv *inventory) (auditResult, error) {
	result := auditResult{streamed: map[string]streamedTable{}}
	result.survey.Selection = s.config.Selection()
	isComplete := false
	if p := inv.publication; p != nil {
		isComplete = !slices.ContainsFunc(s.missingOperations(p), func(name string) bool { return name != "truncate" })
		result.survey.Selection = s.config.Selection(p.OID, p.IsViaRoot, p.Tables, p.Schemas, isComplete)
	}
	leaves, isOutbox := inv.leaves(), debezium.FeedsOutbox(s.settings)
	for _, t := range inv.captured {
		isIncluded, err := s.config.SnapshotsWhenAdded(t.TableID)
		if err != nil {
			return result, err
		}
		fact := incremental.Fact{Name: t.String(), WantsRows: isIncluded && s.mode.atFirstStart}
		if r := inv.route(t); isComplete && inv.isStreamed(t) {
			fact.Identity = fmt.Sprintf("%d/%d", t.OID, r.entry)
			if r.isSet() {
				fact.Identity += fmt.Sprintf("/%d", inv.publication.Tables[t.OID].OID)
			}
			version := s.versionOf(inv, t, leaves[t.OID])
			fact.IsOriginal = t.IsOriginal && version.isOriginal()
			fact.IsOutbox, fact.LacksKey = isOutbox, len(version.Key) == 0
			result.streamed[fact.Name] = streamedTable{
				tableInfo{TableID: t.TableID, OID: t.OID, IsPartitioned: t.IsPartitioned, shown: r.restriction},
				version,
			}
		}
		result.survey.Tables = append(result.survey.Tables, fact)
	}
	return result, nil
}

func (a *auditor) setAlerts(inv *inventory, repairErr error) {
	mismatches := a.source.mismatches(inv)
	if repairErr != nil {
		mismatches = append(mismatches, fmt.Errorf("the connector cannot repair the publication: %w", repairErr))
	}
	a.source.task.Monitor.SetAlert(mismatchAlert, debezium.Sentences(mismatches...))
	a.source.task.Monitor.SetAlert("events_incomplete", debezium.Sentences(a.source.unsupported(inv)...))
	a.source.task.Monitor.SetAlert(debezium.SharedTopicAlert,
		debezium.Sentences(a.source.config.CheckTopics(idsOf(inv.captured))))
	var noTables string
	if len(inv.captured) == 0 {
		noTables = "No table matches the include and exclude lists. They must match names such as public.orders."
	}
	a.source.task.Monitor.SetAlert("no_tables", noTables)
}

// mismatches returns an error for each way in which the publication lacks changes that the settings select.
func (s *source) mismatches(inv *inventory) (errs []error) {
	const setting = "publication.name"
	p, name := inv.publication, s.settings.String(setting)
	if p == nil {
		return []error{connect.Invalidf(setting, "the publication %s does not exist. Restart the connector", name)}
	}
	if missing := s.missingOperations(p); len(missing) > 0 {
		errs = append(errs, connect.Invalidf("skipped.operations", "the publication %s does not publish %s. Add that "+
			"to skipped.operations, or run: %s", name, strings.Join(missing, ", "), s.publishStatement(p)))
	}
	unpublished, misnamed := s.unstreamed(inv)
	if len(unpublished) > 0 {
		errs = append(errs, connect.Invalidf(setting, "the publication %s lacks %s, so these tables get no change "+
			"events. Exclude them with table.include.list, or %s", name, tableNames(unpublished),
			publishAdvice(name, unpublished)))
	}
	if len(misnamed) > 0 {
		names, hint := "their partitions", "Capture all partitions and unset publish.via.partition.root"
		if p.IsViaRoot {
			names, hint = "their partitioned tables", "Capture these"
		}
		errs = append(errs, connect.Invalidf("publish.via.partition.root", "the publication %s sends the changes of "+
			"%s with the names of %s. %s, or run: ALTER PUBLICATION %s SET (publish_via_partition_root = %t)",
			name, tableNames(misnamed), names, hint, quote(name), !p.IsViaRoot))
	}
	if signals := s.config.SignalTable; signals != "" && (inv.signals == nil || !inv.signals.IsLogged) {
		errs = append(errs, connect.Invalidf("signal.data.collection", "the signal table does not exist, or is "+
			"unlogged. Run: CREATE TABLE %s (id text PRIMARY KEY, type text NOT NULL, data text)", signals))
	}
	return errs
}

// unstreamed returns the needed tables that the publication lacks, and those whose changes have the wrong names. The
// changes of a partition may have its own name or that of a table above it, as long as that name is captured.
func (s *source) unstreamed(inv *inventory) (unpublished, misnamed []tableInfo) {
	isAboveLoss := inv.above(func(t tableInfo) bool { return !t.IsPartitioned && !inv.route(t).as.isCaptured })
	wantsRoots := s.settings.Bool("publish.via.partition.root")
	for _, t := range inv.needed() {
		switch r := inv.route(t); {
		case inv.isStreamed(t), r.entry != 0 && r.as.OID != t.OID && r.as.isCaptured:
		case t.IsPartitioned && !wantsRoots && !isAboveLoss[t.OID]: // Each of its partitions is checked itself.
		case r.entry == 0:
			unpublished = append(unpublished, t)
		default:
			misnamed = append(misnamed, t)
		}
	}
	return unpublished, misnamed
}

// unsupported returns an error for each kind of table whose events do not add up to its rows.
func (s *source) unsupported(inv *inventory) (errs []error) {
	var unlogged, deferrable, generated []string
	isAboveUnlogged := inv.above(func(t tableInfo) bool { return !t.IsLogged })
	for _, t := range inv.captured {
		if !t.IsLogged || isAboveUnlogged[t.OID] && inv.isStreamed(t) {
			unlogged = append(unlogged, t.String())
		}
		if t.HasDeferrableKey && !s.config.HasKeyColumns(t.TableID, t.OtherKeyColumns) {
			deferrable = append(deferrable, t.String())
		}
		r := inv.route(t)
		for _, column := range t.Generated {
			isPublished := s.server.Version >= 18_00_00 && r.entry != 0 &&
				(inv.publication.HasGeneratedColumns || len(r.Columns) > 0)
			if r.shows(column) && !isPublished && s.config.CapturesColumn(t.TableID, column) {
				generated = append(generated, t.String()+"."+column)
			}
		}
	}
	add := func(names []string, problem string) {
		if len(names) > 0 {
			list := debezium.ListNames(names)
			errs = append(errs, fmt.Errorf("the events are incomplete for %s, because %s", list, problem))
		}
	}
	add(unlogged, "an unlogged table or partition has no change events. Exclude it, or run ALTER TABLE name SET LOGGED")
	add(deferrable, "the key is deferrable. Two rows can have the same key for a moment, and the delete event of one "+
		"then removes the other from a copy. Make the constraint NOT DEFERRABLE, or name other unique columns in "+
		"message.key.columns")
	add(generated, "the server does not stream generated columns. A copy keeps their outdated values. Add them to "+
		"column.exclude.list")
	return errs
}

// publishAdvice says how to add tables to a publication. Its statement adds the first one.
func publishAdvice(publication string, tables []tableInfo) string {
	advice := "run: ALTER PUBLICATION " + quote(publication) + " ADD TABLE " + quoteTable(tables[0].TableID)
	unidentified := slices.DeleteFunc(slices.Clone(tables), func(t tableInfo) bool { return t.HasIdentity })
	if len(unidentified) == 0 {
		return advice
	}
	return "give " + tableNames(unidentified) + " a replica identity and " + advice
}
