package mysql

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/debezium/incremental"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// migrationTable matches the names of the temporary tables of gh-ost and pt-online-schema-change. These tools replace a
// table with an exact copy, which needs no snapshot.
var migrationTable = regexp.MustCompile(`^_.+_(gho|ghc|del|new|old)$`)

// surveyed is what the latest survey has found out about a table of the catalog.
type surveyed struct {
	definition            *ddl.Table
	isCaptured, wantsRows bool
}

func idOf(name ddl.Name) debezium.TableID {
	return debezium.TableID{Namespace: name.Database, Name: name.Table}
}

// survey describes the captured tables of the catalog. changes holds the statement that has just been applied, if any.
// A table has no ID in the binlog, so its identity is the offset at which it got its name.
func (s *session) survey(changes []ddl.Change) (incremental.Survey, error) {
	isCreated, isReplaced := map[ddl.Name]bool{}, map[ddl.Name]bool{}
	for _, c := range changes {
		isCreated[c.Name] = c.Kind == ddl.Created && s.catalog.Tables[c.Name] != s.surveyed[c.Name].definition
		isReplaced[c.Name] = isCreated[c.Name] ||
			c.Previous != (ddl.Name{}) && c.Previous != c.Name && !migrationTable.MatchString(c.Previous.Table)
	}
	names, isPartial := s.affectedBy(changes)
	survey, hasOtherNames := incremental.Survey{Selection: s.Selection(), IsPartial: isPartial}, false
	for _, name := range names {
		t, err := s.surveyTable(name)
		if err != nil {
			return survey, err
		}
		old := t.definition
		t.definition = s.catalog.Tables[name]
		s.surveyed[name] = t
		if t.definition == nil {
			delete(s.surveyed, name)
		}
		if !t.isCaptured || migrationTable.MatchString(name.Table) {
			continue
		}
		hasOtherNames = hasOtherNames || old == nil || t.definition == nil
		f := incremental.Fact{Name: idOf(name).String(), IsOriginal: isCreated[name], WantsRows: t.wantsRows}
		if t.definition != nil {
			stored := s.snapshots.Table(f.Name)
			f.Identity = stored.Identity
			if f.Identity == "" || isReplaced[name] {
				f.Identity = s.offset.String()
			}
			f.IsOutbox, f.LacksKey = debezium.FeedsOutbox(s.settings), len(s.keyColumns(name, t.definition)) == 0
			f.Version, f.Drift = s.compareColumns(name, old, stored.Version)
		}
		survey.Tables = append(survey.Tables, f)
	}
	if hasOtherNames {
		s.checkTopics()
	}
	return survey, nil
}

// affectedBy returns the sorted names of the tables that changes may have affected, and reports whether these are only
// a part of all tables.
func (s *session) affectedBy(changes []ddl.Change) (names []ddl.Name, isPartial bool) {
	isPartial = len(changes) > 0 && !slices.ContainsFunc(changes, func(c ddl.Change) bool { return c.Name.Table == "" })
	if isPartial {
		for _, c := range changes {
			names = append(names, c.Name, cmp.Or(c.Previous, c.Name))
		}
	} else {
		names = slices.AppendSeq(slices.Collect(maps.Keys(s.surveyed)), maps.Keys(s.catalog.Tables))
	}
	sorts.SortFunc(names, func(a, b ddl.Name) int {
		return cmp.Or(cmp.Compare(a.Database, b.Database), cmp.Compare(a.Table, b.Table))
	})
	return slices.Compact(names), isPartial
}

// compareColumns returns the version of a table in the catalog, which lists the columns that the settings exclude. It
// also returns the drift since a stored version, and since an old definition unless that is nil.
func (s *session) compareColumns(name ddl.Name, old *ddl.Table, stored string) (version string, d incremental.Drift) {
	t := s.catalog.Tables[name]
	old = cmp.Or(old, t)
	oldKey := s.keyColumns(name, old)
	for _, c := range t.Columns {
		hasNewValues := old != t && t.HasNewValues(&c, old)
		if hasNewValues && slices.Contains(oldKey, c.Name) {
			d |= incremental.StaleRows | incremental.Gap
		}
		if entry := "\x00" + c.Name + "\x00"; !s.CapturesColumn(idOf(name), c.Name) {
			version += entry
		} else if hasNewValues || strings.Contains(stored, entry) {
			d |= incremental.StaleRows
		}
	}
	return version, d.WithKeys(oldKey, s.keyColumns(name, t))
}

// keyColumns returns the names of the columns in the key of a table's events.
func (s *session) keyColumns(name ddl.Name, t *ddl.Table) []string {
	columns := make([]string, len(t.Columns))
	for i := range t.Columns {
		columns[i] = t.Columns[i].Name
	}
	return s.KeyColumns(idOf(name), columns, t.Key)
}

func (s *session) checkTopics() {
	var captured []debezium.TableID
	for name, t := range s.surveyed {
		if t.isCaptured && !migrationTable.MatchString(name.Table) {
			captured = append(captured, idOf(name))
		}
	}
	s.task.Monitor.SetAlert(debezium.SharedTopicAlert, debezium.Sentences(s.CheckTopics(captured)))
}

func (s *session) surveyTable(name ddl.Name) (t surveyed, err error) {
	if t, ok := s.surveyed[name]; ok {
		return t, nil
	}
	if t.isCaptured, err = s.captures(name); err == nil && s.snapshotMode != "no_data" && s.snapshotMode != "never" {
		t.wantsRows, err = s.SnapshotsWhenAdded(idOf(name))
	}
	return t, err
}

// startOver records the tables with which the stream starts at a new offset.
func (s *session) startOver() error {
	survey, err := s.survey(nil)
	if err != nil {
		return err
	}
	s.snapshots.StartOver(survey)
	if s.delivered.hasGap {
		s.snapshots.MarkGaps()
	}
	return nil
}

// observe schedules the snapshots of the tables that are new to the stream, after a statement or at the start.
func (s *stream) observe(changes []ddl.Change) error {
	survey, err := s.survey(changes)
	if err != nil {
		return err
	}
	s.snapshots.Observe(survey)
	for _, c := range changes {
		delete(s.undefined, c.Name)
		for _, effect := range c.Effects {
			effect.RemovesRows = effect.RemovesRows && !s.Skips("d")
			s.snapshots.AddDrift(idOf(effect.Table).String(), driftOf(effect))
		}
	}
	var alert string
	if len(s.undefined) > 0 {
		alert = fmt.Sprintf("The schema history has no definition of %s, so there is no snapshot, and the first "+
			"change fails the task. If the connector has caught up, reset the offsets to take a new snapshot.",
			debezium.ListNames(sorts.Sorted(maps.Values(s.undefined))))
	}
	s.task.Monitor.SetAlert("tables_undefined", alert)
	return nil
}

func driftOf(effect ddl.Effect) (drift incremental.Drift) {
	if effect.WritesRows {
		drift |= incremental.StaleRows
	}
	if effect.RemovesRows {
		drift |= incremental.Gap
	}
	return drift
}

// findUndefined returns the captured tables of the server that the catalog lacks, with their names as text.
func (s *session) findUndefined() (map[ddl.Name]string, error) {
	names, err := s.db.tableNames()
	undefined := map[ddl.Name]string{}
	for _, name := range names {
		name = s.catalog.Fold(name)
		if isCaptured, err := s.captures(name); err != nil {
			return nil, err
		} else if isCaptured && s.catalog.Tables[name] == nil {
			undefined[name] = name.String()
		}
	}
	return undefined, err
}

// hasPartialHistory reports whether the schema history lacks the tables that are not captured.
func (c *config) hasPartialHistory() bool {
	return c.settings.Bool(historyKey+".store.only.captured.tables.ddl") ||
		c.settings.Bool(historyKey+".store.only.captured.databases.ddl")
}

// isSignalTable reports whether a name is that of signal.data.collection.
func (c *config) isSignalTable(name ddl.Name, server server) bool {
	if c.SignalTable == "" {
		return false
	}
	text := idOf(name).String()
	return text == c.SignalTable || server["lower_case_table_names"] != "0" && strings.EqualFold(text, c.SignalTable)
}
