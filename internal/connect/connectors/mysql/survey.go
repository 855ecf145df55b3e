package mysql

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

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
	survey, tables := incremental.Survey{Selection: s.Selection()}, map[ddl.Name]surveyed{}
	var captured []debezium.TableID
	for name, definition := range s.catalog.Tables {
		t, err := s.surveyTable(name)
		if err != nil {
			return survey, err
		}
		t.definition = definition
		tables[name] = t
		if !t.isCaptured || migrationTable.MatchString(name.Table) {
			continue
		}
		id := idOf(name)
		identity := s.snapshots.Identity(id.String())
		if identity == "" || isReplaced[name] {
			identity = s.offset.String()
		}
		captured = append(captured, id)
		survey.Tables = append(survey.Tables, incremental.Fact{
			Name: id.String(), Identity: identity, IsOriginal: isCreated[name], WantsRows: t.wantsRows,
		})
	}
	s.surveyed = tables
	slices.SortFunc(survey.Tables, func(a, b incremental.Fact) int { return cmp.Compare(a.Name, b.Name) })
	s.task.Monitor.SetAlert(debezium.SharedTopicAlert, debezium.Sentences(s.CheckTopics(captured)))
	return survey, nil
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
	if len(changes) == 1 && changes[0].Kind == ddl.Altered && changes[0].Previous == (ddl.Name{}) {
		if t, ok := s.surveyed[changes[0].Name]; ok { // The set of tables is unchanged.
			t.definition = s.catalog.Tables[changes[0].Name]
			s.surveyed[changes[0].Name] = t
			return nil
		}
	}
	survey, err := s.survey(changes)
	if err != nil {
		return err
	}
	s.snapshots.Observe(survey)
	for _, c := range changes {
		delete(s.undefined, c.Name)
	}
	var alert string
	if len(s.undefined) > 0 {
		alert = fmt.Sprintf("The schema history has no definition of %s, so there is no snapshot, and the first "+
			"change fails the task. If the connector has caught up, reset the offsets to take a new snapshot.",
			debezium.ListNames(slices.Sorted(maps.Values(s.undefined))))
	}
	s.task.Monitor.SetAlert("tables_undefined", alert)
	return nil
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
