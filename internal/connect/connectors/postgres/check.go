package postgres

import (
	"context"
	"errors"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
)

// Check implements connect.Checker.
func (s *source) Check(ctx context.Context) (err error) {
	defer s.db.close()
	switch s.server, err = readServer(ctx, s.db); {
	case hasCode(err, invalidPassword):
		return connect.Invalidf("database.password", "%w. Check the user name and the password", err)
	case hasCode(err, unknownDatabase):
		return connect.Invalidf("database.dbname", "%w", err)
	case err != nil:
		return connect.Invalidf("database.hostname", "%w", err)
	}
	if err := s.checkServer(); err != nil {
		return err
	}
	inv, err := s.readInventory(ctx, s.db)
	if err != nil {
		return err
	}
	tablesErr := errors.Join(s.checkReadable(inv.readable()), s.config.CheckTopics(idsOf(inv.captured)))
	if !s.mode.streams {
		return tablesErr
	}
	conn, replicationErr := s.db.connectForReplication(ctx)
	closeSession(conn)
	slot, slotErr := s.readSlot(ctx)
	return errors.Join(replicationErr, slotErr, s.checkSlot(slot), tablesErr, s.checkPublication(ctx, inv))
}

func (s *source) checkServer() error {
	switch {
	case s.server.Version < 11_00_00:
		return connect.Invalidf("database.hostname", "the connector needs PostgreSQL 11 or later")
	case s.mode.streams && s.server.WALLevel != "logical":
		return connect.Invalidf(
			"database.hostname",
			"the server has wal_level=%s, but change capture needs logical. Run "+
				"ALTER SYSTEM SET wal_level = logical, and restart the server. On Amazon RDS, "+
				"set rds.logical_replication=1",
			s.server.WALLevel,
		)
	}
	return nil
}

func (s *source) checkReadable(captured []tableInfo) error {
	tables, err := s.snapshotOrder(captured)
	if err != nil || !s.mode.atFirstStart {
		return err
	}
	var denied, hidden []tableInfo
	for _, t := range tables {
		switch {
		case s.config.SnapshotQuery(t.TableID) != "":
		case !t.IsReadable:
			denied = append(denied, t)
		case t.HidesRows:
			hidden = append(hidden, t)
		}
	}
	if len(denied) > 0 {
		err = connect.Invalidf("database.user", "the snapshot cannot read %s. Exclude these tables, or grant access "+
			"to each, as in: GRANT USAGE ON SCHEMA %[2]s TO %[4]s; GRANT SELECT ON %[3]s TO %[4]s", tableNames(denied),
			quote(denied[0].Namespace), quoteTable(denied[0].TableID), quote(s.db.config.User))
	}
	if len(hidden) > 0 {
		err = errors.Join(err, connect.Invalidf("database.user", "row-level security would hide rows of %s from the "+
			"snapshot, although the stream has all rows. Run ALTER ROLE %s BYPASSRLS, or exclude the tables",
			tableNames(hidden), quote(s.db.config.User)))
	}
	return err
}

// checkPublication checks that the task can prepare the publication, and that it then matches the settings.
func (s *source) checkPublication(ctx context.Context, inv *inventory) error {
	surplus, err := s.surplus(ctx, inv)
	if err != nil {
		return err
	}
	plan, err := s.planPublication(inv, surplus, nil)
	if err != nil {
		return err
	}
	if len(plan.unidentified) > 0 {
		return connect.Invalidf(
			modeSetting,
			"the publication would make every UPDATE and DELETE of these tables fail, because "+
				"they have no replica identity: %s. Add a primary key, "+
				"or run ALTER TABLE name REPLICA IDENTITY FULL. To leave a table out, "+
				"use the mode filtered with table.include.list. To accept this, create the publication yourself",
			tableNames(plan.unidentified),
		)
	}
	if plan.changesPublication() {
		err = s.checkMayChange(ctx, inv.publication, plan.statements)
	}
	switch mode := s.settings.String(modeSetting); {
	case mode == "no_tables":
		return err // The user adds the tables later. Until then, the task has an alert.
	case mode != "filtered" && inv.publication != nil && s.settings.String("table.include.list") == "":
		plan.after = s.selectedByPublication(inv)
	}
	return errors.Join(append(s.mismatches(plan.after), err)...)
}

// selectedByPublication returns an inventory in which nothing is missing that the publication's owner has left out and
// that the settings do not name. Such a publication is valid, and the task only raises an alert for it.
func (s *source) selectedByPublication(inv *inventory) *inventory {
	selected := new(*inv)
	selected.captured = slices.DeleteFunc(slices.Clone(inv.captured), func(t tableInfo) bool {
		return inv.route(t).entry == 0 && t.String() != s.config.SignalTable
	})
	if !s.settings.IsSet("skipped.operations") {
		selected.publication = new(*inv.publication)
		selected.publication.Operations = s.missingOperations(new(publication))
	}
	return selected
}

// checkMayChange checks the permission for the statements of a plan. existing may be nil.
func (s *source) checkMayChange(ctx context.Context, existing *publication, statements []string) error {
	list := strings.Join(statements, "; ")
	if existing != nil && !existing.IsOwned {
		return connect.Invalidf(modeSetting, "the user does not own the publication. Run this as its owner: %s", list)
	} else if existing != nil {
		return nil
	}
	// Managed services let other roles than superusers publish all tables, so only this privilege is certain.
	user, err := queryRow[struct{ MayCreate bool }](ctx, s.db,
		`SELECT has_database_privilege(current_database(), 'CREATE') AS mayCreate`)
	if err == nil && !user.MayCreate {
		return connect.Invalidf(modeSetting, "the user may not create the publication. Run this as a superuser: %s",
			list)
	}
	return err
}
