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
	all, captured, err := s.listTables(ctx, s.db)
	if err != nil {
		return err
	}
	if !s.mode.streams {
		return s.checkReadable(captured)
	}
	conn, replicationErr := s.db.connectForReplication(ctx)
	closeSession(conn)
	slot, slotErr := s.readSlot(ctx)
	return errors.Join(replicationErr, slotErr, s.checkSlot(slot), s.checkReadable(captured),
		s.checkPublication(ctx, all, captured))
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
	tables = slices.DeleteFunc(tables, func(t tableInfo) bool {
		return t.IsReadable || s.config.SnapshotQuery(t.TableID) != ""
	})
	if err != nil || len(tables) == 0 || !s.mode.atFirstStart {
		return err
	}
	return connect.Invalidf("database.user", "the snapshot cannot read %s. Grant the user SELECT on the tables and "+
		"USAGE on their schemas, or exclude them", tableNames(tables))
}

func (s *source) checkPublication(ctx context.Context, all, captured []tableInfo) error {
	const setting = "publication.autocreate.mode"
	plan, err := s.planPublication(ctx, all, captured)
	if err != nil || len(plan.statements) == 0 {
		return err
	}
	if len(plan.unidentified) > 0 {
		return connect.Invalidf(
			setting,
			"the publication would make every UPDATE and DELETE of these tables fail, because "+
				"they have no replica identity: %s. Add a primary key, "+
				"or run ALTER TABLE name REPLICA IDENTITY FULL. To leave a table out, "+
				"use the mode filtered with table.include.list. To accept this, create the publication yourself",
			tableNames(plan.unidentified),
		)
	}
	last := plan.statements[len(plan.statements)-1]
	if !strings.HasPrefix(last, "CREATE") {
		return nil
	}
	// Managed services let other roles than superusers publish all tables, so only this privilege is certain.
	user, err := queryRow[struct{ MayCreate bool }](ctx, s.db,
		`SELECT has_database_privilege(current_database(), 'CREATE') AS mayCreate`)
	if err == nil && !user.MayCreate {
		err = connect.Invalidf(setting, "the user may not create the publication. Run this as a superuser: %s", last)
	}
	return err
}
