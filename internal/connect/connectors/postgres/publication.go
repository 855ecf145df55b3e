package postgres

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

const identitySetting = "replica.identity.autoset.values"

// identityRule is an element of replica.identity.autoset.values.
type identityRule struct {
	tables debezium.Filter
	// identity has the format of tableInfo.Identity.
	identity string
}

const usingIndex = "USING INDEX "

func parseIdentityRules(entries []string) (rules []identityRule, _ error) {
	for _, entry := range entries {
		parts := regexp.MustCompile(`(?i)^(.+):\s*(?:(DEFAULT|FULL|NOTHING)|INDEX\s+(.+))$`).FindStringSubmatch(entry)
		if parts == nil {
			return nil, connect.Invalidf(
				identitySetting,
				"%q must end with :DEFAULT, :FULL, :NOTHING or :INDEX name",
				entry,
			)
		}
		tables, err := debezium.NewPatternFilter(identitySetting, parts[1])
		if err != nil {
			return nil, err
		}
		rule := identityRule{tables, strings.ToUpper(parts[2])}
		if parts[3] != "" {
			rule.identity = usingIndex + parts[3]
		}
		rules = append(rules, rule)
	}
	return rules, nil
}

// publicationPlan holds the changes that the settings require in the database.
type publicationPlan struct {
	statements []string
	// unidentified lists the tables that the statements newly publish although they have no replica identity. The
	// server would reject their updates and deletes.
	unidentified []tableInfo
}

func (s *source) preparePublication(ctx context.Context) error {
	all, captured, err := s.listTables(ctx, s.db)
	if err != nil {
		return err
	}
	plan, err := s.planPublication(ctx, all, captured)
	if err != nil {
		return err
	}
	s.task.Monitor.SetActivity("Preparing the publication")
	for _, statement := range plan.statements {
		if err := s.db.exec(ctx, statement); err != nil {
			return fmt.Errorf("cannot prepare the publication: %w. Run this as a user who may: %s", err, statement)
		}
	}
	if len(plan.unidentified) > 0 {
		s.task.Logger.Warn("The server rejects updates and deletes of published tables without a replica identity",
			"tables", tableNames(plan.unidentified))
	}
	return nil
}

func (s *source) planPublication(ctx context.Context, all, captured []tableInfo) (plan publicationPlan, _ error) {
	hasIdentity := map[uint32]bool{}
	for _, table := range captured {
		identity, err := s.identityFor(table)
		if err != nil {
			return plan, err
		}
		if identity == table.Identity {
			continue
		}
		hasIdentity[table.OID] = identity != "NOTHING" && (identity != "DEFAULT" || table.PrimaryIndex != 0)
		if index, ok := strings.CutPrefix(identity, usingIndex); ok {
			identity = usingIndex + quote(index)
		}
		plan.statements = append(
			plan.statements, "ALTER TABLE "+quoteTable(table.TableID)+" REPLICA IDENTITY "+identity,
		)
	}
	statement, added, err := s.publicationStatement(ctx, all, captured)
	if statement == "" || err != nil {
		return plan, err
	}
	plan.statements = append(plan.statements, statement)
	for _, table := range added {
		isIdentified, isChanged := hasIdentity[table.OID]
		if !isChanged {
			isIdentified = table.HasIdentity
		}
		if !isIdentified && table.IsLogged && !table.IsPartitioned && (!s.config.Skips("u") || !s.config.Skips("d")) {
			plan.unidentified = append(plan.unidentified, table)
		}
	}
	return plan, nil
}

// identityFor returns the replica identity that a table should have.
func (s *source) identityFor(table tableInfo) (string, error) {
	for _, rule := range s.identities {
		if matches, err := rule.tables.Selects(table.String()); matches || err != nil {
			return rule.identity, err
		}
	}
	return table.Identity, nil
}

// publicationStatement returns the statement that creates or updates the publication, and the tables that it adds. The
// statement is empty if there is nothing to do.
func (s *source) publicationStatement(ctx context.Context, all, captured []tableInfo) (string, []tableInfo, error) {
	const modeSetting = "publication.autocreate.mode"
	name, mode := s.settings.String("publication.name"), s.settings.String(modeSetting)
	existing, err := queryRow[struct {
		HasAllTables bool
		Tables       []uint32
	}](ctx, s.db, `
SELECT puballtables AS hasAllTables, ARRAY(SELECT prrelid::int8 FROM pg_publication_rel WHERE prpubid = p.oid) AS tables
FROM pg_publication p WHERE pubname = $1`, name)
	wanted := slices.DeleteFunc(slices.Clone(captured), func(t tableInfo) bool { return !t.IsLogged })
	list := join(wanted, func(t tableInfo) string { return quoteTable(t.TableID) })
	create := "CREATE PUBLICATION " + quote(name)
	switch {
	case err != nil, existing != nil && (mode != "filtered" || s.server.IsStandby):
		return "", nil, err
	case existing != nil && existing.HasAllTables:
		return "", nil, connect.Invalidf(
			modeSetting,
			"the publication %s is FOR ALL TABLES, so it cannot be filtered. "+
				"Use the mode all_tables, or another publication.name and slot.name",
			name,
		)
	case existing != nil:
		added := slices.DeleteFunc(slices.Clone(wanted), func(t tableInfo) bool {
			return slices.Contains(existing.Tables, t.OID)
		})
		if len(wanted) == 0 || len(added) == 0 && len(wanted) == len(existing.Tables) {
			return "", nil, nil
		}
		return "ALTER PUBLICATION " + quote(name) + " SET TABLE " + list, added, nil
	case mode == "disabled":
		return "", nil, connect.Invalidf("publication.name", "the publication %s does not exist, and %s is disabled. "+
			"Create it with CREATE PUBLICATION", name, modeSetting)
	case mode == "all_tables":
		return create + " FOR ALL TABLES" + s.publicationOptions(), all, nil
	case mode == "no_tables":
		return create + s.publicationOptions(), nil, nil
	case len(wanted) == 0:
		return "", nil, connect.Invalidf("table.include.list", "no table matches, so a filtered publication would be "+
			"empty. The expressions must match names such as public.orders")
	}
	return create + " FOR TABLE " + list + s.publicationOptions(), wanted, nil
}

func (s *source) publicationOptions() string {
	var options, operations []string
	if s.settings.Bool("publish.via.partition.root") {
		options = append(options, "publish_via_partition_root = true")
	}
	if s.settings.IsSet("skipped.operations") {
		for _, operation := range [][2]string{{"c", "insert"}, {"u", "update"}, {"d", "delete"}, {"t", "truncate"}} {
			if !s.config.Skips(operation[0]) {
				operations = append(operations, operation[1])
			}
		}
		options = append(options, "publish = "+quoteLiteral(strings.Join(operations, ",")))
	}
	if len(options) == 0 {
		return ""
	}
	return " WITH (" + strings.Join(options, ", ") + ")"
}

// describeStream returns the task's activity while it streams. It names the usual reasons for missing events.
func (s *source) describeStream(ctx context.Context) (string, error) {
	activity, name := "Streaming changes from the replication slot "+s.slotName, s.settings.String("publication.name")
	_, captured, err := s.listTables(ctx, s.db)
	if err != nil || len(captured) == 0 {
		return activity + ". At the start, no table matched the include and exclude lists", err
	}
	published, err := query[debezium.TableID](ctx, s.db,
		`SELECT schemaname AS namespace, tablename AS name FROM pg_publication_tables WHERE pubname = $1`, name)
	// Of a partitioned table, the view lists either the root or the partitions.
	missing := slices.DeleteFunc(captured, func(t tableInfo) bool {
		return t.IsPartitioned || t.IsPartition || slices.Contains(published, t.TableID)
	})
	if len(missing) > 0 {
		activity += fmt.Sprintf(". At the start, the publication %s lacked %s", name, tableNames(missing))
	}
	return activity, err
}

// tableNames lists tables for a message.
func tableNames(tables []tableInfo) string {
	const limit = 10
	names := join(tables[:min(len(tables), limit)], tableInfo.String)
	if len(tables) > limit {
		names += fmt.Sprintf(" and %d more", len(tables)-limit)
	}
	return names
}
