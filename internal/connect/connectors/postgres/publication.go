package postgres

import (
	"context"
	"fmt"
	"maps"
	"math"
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
	// statements starts with identityChanges statements for replica identities. The others change the publication.
	statements      []string
	identityChanges int
	// after is the inventory with the publication that results.
	after *inventory
	// unidentified lists the tables whose updates or deletes the statements newly publish, although they have no
	// replica identity. The server would reject these statements of the application.
	unidentified []tableInfo
}

func (p publicationPlan) changesPublication() bool { return len(p.statements) > p.identityChanges }

// preparePublication creates or updates the publication when the task starts.
func (s *source) preparePublication(ctx context.Context) error {
	inv, err := s.readInventory(ctx, s.db)
	if err != nil {
		return err
	}
	surplus, err := s.surplus(ctx, inv)
	if err != nil {
		return err
	}
	plan, err := s.planSafely(inv, surplus)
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

// surplus returns the tables to remove from a filtered publication. Any other slot of the database may belong to a
// connector that needs them. A connector without a slot removes nothing, so two new ones do not disturb each other.
func (s *source) surplus(ctx context.Context, inv *inventory) (tables []tableInfo, _ error) {
	needed := inv.needed()
	if inv.publication == nil || !inv.publication.IsOwned || len(needed) == 0 {
		return nil, nil
	}
	slots, err := query[struct{ Name string }](ctx, s.db,
		`SELECT slot_name AS name FROM pg_replication_slots WHERE database = current_database()`)
	if len(slots) != 1 || slots[0].Name != s.slotName {
		return nil, err
	}
	isUsed := inv.above(func(t tableInfo) bool { return t.isCaptured || t.String() == s.config.SignalTable })
	for _, t := range inv.all {
		if inv.publication.Tables[t.OID].OID != 0 && !isUsed[t.OID] {
			tables = append(tables, t)
		}
	}
	return tables, nil
}

// planSafely is like planPublication, but leaves out the changes of an existing publication that the user may not make,
// or that would make statements of the application fail. The audit then reports what the publication lacks.
func (s *source) planSafely(inv *inventory, surplus []tableInfo) (publicationPlan, error) {
	plan, err := s.planPublication(inv, surplus, nil)
	switch {
	case err != nil || inv.publication == nil:
		return plan, err
	case !inv.publication.IsOwned:
		count := plan.identityChanges
		return publicationPlan{statements: plan.statements[:count], identityChanges: count, after: inv}, nil
	case len(plan.unidentified) == 0:
		return plan, nil
	}
	return s.planPublication(inv, surplus, plan.unidentified)
}

// planPublication returns a plan that removes the tables in surplus, and publishes nothing new of those in avoided.
func (s *source) planPublication(inv *inventory, surplus, avoided []tableInfo) (plan publicationPlan, err error) {
	hasIdentity := map[uint32]bool{}
	for _, table := range inv.captured {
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
	var statements []string
	plan.after = new(*inv)
	if inv.publication == nil {
		plan.after.publication, statements, err = s.planCreation(inv)
	} else if s.settings.String(modeSetting) == "filtered" && !s.server.IsStandby {
		plan.after.publication, statements, err = s.planAlteration(inv, surplus, avoided)
	}
	plan.identityChanges = len(plan.statements)
	plan.statements = append(plan.statements, statements...)
	for _, table := range inv.all {
		isIdentified, isChanged := hasIdentity[table.OID]
		if !isChanged {
			isIdentified = table.HasIdentity
		}
		if !isIdentified && !table.IsPartitioned && plan.after.publishedChanges(table) > inv.publishedChanges(table) {
			plan.unidentified = append(plan.unidentified, table)
		}
	}
	return plan, err
}

// publishedChanges counts the published operations of a table that need a replica identity.
func (inv *inventory) publishedChanges(t tableInfo) (count int) {
	for _, operation := range []string{"update", "delete"} {
		if inv.route(t).entry != 0 && slices.Contains(inv.publication.Operations, operation) {
			count++
		}
	}
	return count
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

const modeSetting = "publication.autocreate.mode"

// plannedOID stands for the OID of a publication or a member that does not exist yet.
const plannedOID = math.MaxUint32

// planCreation returns a new publication, and the statement that creates it.
func (s *source) planCreation(inv *inventory) (*publication, []string, error) {
	name, needed := s.settings.String("publication.name"), inv.needed()
	p := &publication{
		OID: plannedOID, IsViaRoot: s.settings.Bool("publish.via.partition.root"), Tables: map[uint32]member{},
		Operations: []string{"insert", "update", "delete", "truncate"},
	}
	statement := "CREATE PUBLICATION " + quote(name)
	switch mode := s.settings.String(modeSetting); {
	case mode == "disabled":
		return nil, nil, connect.Invalidf("publication.name", "the publication %s does not exist, and %s is disabled. "+
			"Create it with CREATE PUBLICATION", name, modeSetting)
	case mode == "all_tables":
		statement, p.HasAllTables = statement+" FOR ALL TABLES", true
	case mode == "no_tables":
	case len(needed) == 0:
		return nil, nil, connect.Invalidf("table.include.list", "no table matches, so a filtered publication would be "+
			"empty. The expressions must match names such as public.orders")
	default:
		statement += " FOR TABLE " + p.add(needed)
	}
	var options []string
	if p.IsViaRoot {
		options = append(options, "publish_via_partition_root = true")
	}
	if s.settings.IsSet("skipped.operations") {
		p.Operations = s.missingOperations(new(publication))
		options = append(options, "publish = "+quoteLiteral(strings.Join(p.Operations, ",")))
	}
	if len(options) > 0 {
		statement += " WITH (" + strings.Join(options, ", ") + ")"
	}
	return p, []string{statement}, nil
}

// planAlteration returns a filtered publication that matches the settings, and the statements that lead to it. It does
// not use SET TABLE, which would remove the tables of other connectors, and all column lists and row filters.
func (s *source) planAlteration(
	inv *inventory, surplus, avoided []tableInfo,
) (_ *publication, statements []string, _ error) {
	name, p := s.settings.String("publication.name"), new(*inv.publication)
	if p.HasAllTables {
		return nil, nil, connect.Invalidf(modeSetting, "the publication %s is FOR ALL TABLES, so it cannot be "+
			"filtered. Use the mode all_tables, or another publication.name and slot.name", name)
	}
	alter := "ALTER PUBLICATION " + quote(name)
	p.Tables = map[uint32]member{}
	maps.Copy(p.Tables, inv.publication.Tables)
	if len(surplus) > 0 {
		statements = append(statements, alter+" DROP TABLE "+join(surplus, onlyTable))
	}
	for _, t := range surplus {
		delete(p.Tables, t.OID)
	}
	isAvoided := inv.above(func(t tableInfo) bool {
		return slices.ContainsFunc(avoided, func(other tableInfo) bool { return other.OID == t.OID })
	})
	added := slices.DeleteFunc(inv.needed(), func(t tableInfo) bool {
		return inv.route(t).entry != 0 || isAvoided[t.OID]
	})
	if len(added) > 0 {
		statements = append(statements, alter+" ADD TABLE "+p.add(added))
	}
	isBlocked := slices.ContainsFunc(avoided, func(t tableInfo) bool { return inv.route(t).entry != 0 })
	if missing := s.missingOperations(p); len(missing) > 0 && !isBlocked {
		statements = append(statements, s.publishStatement(p))
		p.Operations = slices.Concat(p.Operations, missing)
	}
	if s.settings.Bool("publish.via.partition.root") && !p.IsViaRoot && !p.MayBeShared &&
		slices.ContainsFunc(inv.captured, func(t tableInfo) bool { return t.IsPartitioned }) {
		statements, p.IsViaRoot = append(statements, alter+" SET (publish_via_partition_root = true)"), true
	}
	return p, statements, nil
}

// add makes tables members of a planned publication, and returns their list for a statement.
func (p *publication) add(tables []tableInfo) string {
	for _, t := range tables {
		p.Tables[t.OID] = member{OID: plannedOID}
	}
	return join(tables, onlyTable)
}

// onlyTable names a table without the tables that inherit from it. A publication always includes partitions.
func onlyTable(t tableInfo) string { return "ONLY " + quoteTable(t.TableID) }

// missingOperations returns the operations that the settings need, and that a publication lacks.
func (s *source) missingOperations(p *publication) (missing []string) {
	for _, operation := range [][2]string{{"c", "insert"}, {"u", "update"}, {"d", "delete"}, {"t", "truncate"}} {
		isNeeded := !s.config.Skips(operation[0]) || operation[0] == "c" && s.config.SignalTable != ""
		if isNeeded && !slices.Contains(p.Operations, operation[1]) {
			missing = append(missing, operation[1])
		}
	}
	return missing
}

// publishStatement returns the statement that adds the missing operations to a publication.
func (s *source) publishStatement(p *publication) string {
	operations := strings.Join(slices.Concat(p.Operations, s.missingOperations(p)), ",")
	return "ALTER PUBLICATION " + quote(s.settings.String("publication.name")) + " SET (publish = '" + operations + "')"
}

// tableNames lists tables for a message.
func tableNames(tables []tableInfo) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.String()
	}
	return debezium.ListNames(names)
}
