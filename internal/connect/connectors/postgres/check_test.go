//go:build e2e

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"moldau.dev/moldau/internal/security/ssl"
	"moldau.dev/moldau/test/harness/dataserver"
)

func TestCheck(t *testing.T) {
	server := dataserver.StartPostgres(t)
	t.Run("permissions", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+"CREATE ROLE capture LOGIN PASSWORD 'capture'")
		check := func() error { return f.check("database.user=capture", "database.password=capture") }
		f.wantError(f.check("database.password=wrong"), "database.password: the server has refused the connection")
		f.wantError(f.check("database.dbname=typo"), "database.dbname: the server has refused the connection")
		f.wantError(f.check("database.port=1"), "connection refused. Check the host and the port")
		f.wantError(check(), `ALTER ROLE "capture" REPLICATION`)
		f.wantError(check(), "the snapshot cannot read public.items")
		f.wantError(check(), `Run this as a superuser: CREATE PUBLICATION "dbz_publication" FOR ALL TABLES`)
		f.exec("ALTER ROLE capture REPLICATION; GRANT SELECT ON items TO capture; CREATE PUBLICATION dbz_publication")
		f.wantError(f.check(ownItems), `ALTER PUBLICATION "dbz_publication" ADD TABLE "public"."items"`)
		user := []string{"database.user=capture", "database.password=capture"}
		f.wantError(f.check(append(user, filtered)...), "the user does not own the publication")
		f.awaitAlert(f.start(append(user, noData)...), mismatchAlert, "dbz_publication lacks public.items")
		f.exec("ALTER PUBLICATION dbz_publication ADD TABLE items")
		if err := check(); err != nil {
			t.Error(err)
		}
	})
	t.Run("replica_identity", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+"CREATE TABLE log (v text)")
		f.wantError(f.check("table.include.list=public.items"), "they have no replica identity: public.log.")
		f.wantError(f.check("publication.autocreate.mode=disabled"), "does not exist")
		if err := errors.Join(f.check("table.include.list=public.items", "publication.autocreate.mode=filtered"),
			f.check(identitySetting+"=public.l.*:FULL"), f.check("skipped.operations=u,d")); err != nil {
			t.Error(err)
		}
		run := f.start(identitySetting+"=public.l.*:FULL", "snapshot.mode=no_data")
		f.exec("INSERT INTO log VALUES ('a'); UPDATE log SET v = 'b'")
		f.wantEvents(run.Next(2), "c log", "u log")
	})
	t.Run("filtered_publication_follows_the_list", func(t *testing.T) {
		f := newFixture(t, server, itemsTable+"CREATE TABLE more (id int PRIMARY KEY)")
		run := f.start(
			"publication.autocreate.mode=filtered", "table.include.list=public.items", "publication.name=My 'Own'",
		)
		f.commitNext(run)
		run = f.replace(
			run, "publication.autocreate.mode=filtered", "table.include.list=public.more",
			"publication.name=My 'Own'",
		)
		run.Restart()
		f.exec("INSERT INTO items VALUES (1); INSERT INTO more VALUES (2)")
		f.wantEvents(run.Next(2), "c more 2", "r more 2")
		if tables := f.value("SELECT string_agg(tablename, ' ') FROM pg_publication_tables"); tables != "more" {
			t.Errorf("the publication has the tables %s, want more", tables)
		}
	})
	t.Run("tls", func(t *testing.T) { checkTLS(newFixture(t, server, itemsTable)) })
}

func checkTLS(f *fixture) {
	f.wantError(f.check("database.sslmode=require"), "TLS")
	ca, caErr := ssl.NewCA("test", time.Hour)
	otherCA, otherErr := ssl.NewCA("other", time.Hour)
	if err := errors.Join(caErr, otherErr); err != nil {
		f.Fatal(err)
	}
	identity, err := ca.Issue(ssl.Subject{Name: "server", Hosts: []string{"localhost"}}, time.Hour)
	if err != nil {
		f.Fatal(err)
	}
	trusted, untrusted := filepath.Join(f.TempDir(), "ca.pem"), filepath.Join(f.TempDir(), "ca.pem")
	if err := errors.Join(os.WriteFile(trusted, ca.CertificatePEM(), 0o600),
		os.WriteFile(untrusted, otherCA.CertificatePEM(), 0o600)); err != nil {
		f.Fatal(err)
	}
	// The server writes its key itself, because it must own the file.
	f.exec("COPY (SELECT regexp_split_to_table('" + string(identity.PEM()) + `', '\n'))` +
		" TO PROGRAM 'umask 077; tee server.crt >server.key'")
	f.exec("ALTER SYSTEM SET ssl = on")
	f.server.Restart()

	f.wantError(f.check("database.sslmode=verify-ca", "database.sslrootcert="+untrusted), "unknown authority")
	f.wantError(f.check("database.sslmode=verify-full", "database.sslrootcert="+trusted), "127.0.0.1")
	if err := errors.Join(f.check("database.sslmode=require"),
		f.check("database.sslmode=verify-ca", "database.sslrootcert="+trusted)); err != nil {
		f.Error(err)
	}
	run := f.start("database.sslmode=verify-full", "database.sslrootcert="+trusted, "database.hostname=localhost",
		"snapshot.mode=no_data", "heartbeat.interval.ms=5")
	run.Next(3) // The deadlines for these heartbeats must not break the TLS connection.
	if f.slot("(SELECT ssl FROM pg_stat_ssl WHERE pid = active_pid)") != "t" {
		f.Error("the replication connection is not encrypted")
	}
}

func TestCheckExplainsWALLevel(t *testing.T) {
	f := newFixture(t, dataserver.StartPostgres(t, "wal_level=replica"), itemsTable)
	f.wantError(f.check(), "ALTER SYSTEM SET wal_level = logical")
	if err := f.check("snapshot.mode=initial_only"); err != nil {
		t.Error(err)
	}
}
