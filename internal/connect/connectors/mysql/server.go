package mysql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

// server holds the global variables that the connector needs.
type server map[string]string

func (db *conn) describeServer() (server, error) {
	return db.pairs("SHOW GLOBAL VARIABLES WHERE Variable_name IN ('version', 'server_id', 'log_bin', " +
		"'binlog_format', 'binlog_row_image', 'binlog_row_value_options', 'gtid_mode', 'gtid_binlog_pos', " +
		"'lower_case_table_names', 'character_set_server', 'collation_server')")
}

func (s server) isMariaDB() bool { return strings.Contains(s["version"], "MariaDB") }

func (s server) hasGTIDs() bool { return s.isMariaDB() || s["gtid_mode"] == "ON" }

func (s server) flavor() string {
	if s.isMariaDB() {
		return protocol.MariaDBFlavor
	}
	return protocol.MySQLFlavor
}

// check returns an error for each variable that prevents change capture.
func (s server) check(c *config) error {
	var errs []error
	require := func(variable, reason string, allowed ...string) {
		if value, ok := s[variable]; ok && !slices.Contains(allowed, value) {
			errs = append(errs, connect.Invalidf("database.hostname", "the server has %s=%s, so %s. Set it to '%s' "+
				"in the server's configuration", variable, value, reason, allowed[0]))
		}
	}
	require("log_bin", "it writes no binlog", "ON")
	require("binlog_format", "its binlog contains statements instead of rows", "ROW")
	require("binlog_row_image", "its binlog lacks the unchanged columns", "FULL", "NOBLOB")
	require("binlog_row_value_options", "its binlog contains only parts of JSON values", "")
	if s["server_id"] == c.settings.String("database.server.id") {
		errs = append(errs, connect.Invalidf("database.server.id", "the server itself has this ID. Choose another"))
	}
	return errors.Join(errs...)
}

// endOfBinlog returns the position after the server's last transaction.
func (db *conn) endOfBinlog(s server) (offset, error) {
	rows, err := db.query("SHOW MASTER STATUS")
	if hasCode(err, protocol.ER_PARSE_ERROR) { // MySQL 8.4 has renamed the statement.
		rows, err = db.query("SHOW BINARY LOG STATUS")
	}
	if err != nil {
		return offset{}, err
	}
	if len(rows) == 0 {
		return offset{}, errors.New("the server writes no binlog. Enable log_bin in its configuration")
	}
	const gtidColumn = 4
	end := offset{File: rows[0][0]}
	end.Position, err = strconv.ParseInt(rows[0][1], 10, 64)
	switch {
	case err != nil:
	case s.isMariaDB():
		s, err = db.describeServer()
		end.GTIDs = s["gtid_binlog_pos"]
	case s.hasGTIDs():
		end.GTIDs = strings.ReplaceAll(rows[0][gtidColumn], "\n", "")
	}
	return end, err
}

// startOfBinlog returns the position of the oldest event that the server has.
func (db *conn) startOfBinlog() (offset, error) {
	const headerSize = 4
	rows, err := db.query("SHOW BINARY LOGS") // This fails if there is none.
	if err != nil {
		return offset{}, err
	}
	return offset{File: rows[0][0], Position: headerSize}, nil
}

// Check implements connect.Checker.
func (s *source) Check(ctx context.Context) error {
	db, err := s.config.connect(ctx, 0)
	if isDenied(err) {
		return &connect.SettingError{Name: "database.user", Err: err}
	} else if err != nil {
		return &connect.SettingError{Name: "database.hostname", Err: err}
	}
	defer db.close()
	variables, err := db.describeServer()
	if err != nil {
		return err
	}
	return errors.Join(variables.check(s.config), db.checkPrivileges(variables, s.config.snapshotMode),
		db.checkTables(variables, s.config))
}

// checkTables checks that each captured table has its own topic, and that signals can work.
func (db *conn) checkTables(s server, c *config) error {
	names, err := db.tableNames()
	if err != nil {
		return err
	}
	var captured []debezium.TableID
	for _, name := range names {
		if isCaptured, err := c.captures(name); err != nil {
			return err
		} else if isCaptured {
			captured = append(captured, idOf(name))
		}
	}
	isSignalTable := func(name ddl.Name) bool { return c.isSignalTable(name, s) }
	switch {
	case c.HasSignals() && !s.hasGTIDs():
		err = &connect.SettingError{Name: "signal.enabled.channels", Err: errNoGTIDs}
	case c.SignalTable != "" && !slices.ContainsFunc(names, isSignalTable):
		err = connect.Invalidf("signal.data.collection", "the table does not exist, or the user may not read it. "+
			"Create it with the text columns id, type and data")
	}
	return errors.Join(err, c.CheckTopics(captured))
}

func (db *conn) checkPrivileges(s server, snapshotMode string) error {
	grants, err := db.query("SHOW GRANTS")
	if err != nil {
		return err
	}
	var missing []string
	if snapshotMode != "initial_only" && !slices.ContainsFunc(grants, allowsReplication) {
		missing = append(missing, "REPLICATION SLAVE")
	}
	if _, err := db.endOfBinlog(s); isDenied(err) {
		missing = append(missing, "REPLICATION CLIENT")
	}
	if len(missing) == 0 {
		return nil
	}
	return &connect.SettingError{Name: "database.user", Err: fmt.Errorf(
		"the user may not read the binlog. Run GRANT %s ON *.* TO this user", strings.Join(missing, ", "))}
}

func allowsReplication(grant []string) bool {
	privileges, _, isGlobal := strings.Cut(grant[0], " ON *.* ")
	return isGlobal && (strings.Contains(privileges, "REPLICATION SLAVE") || strings.Contains(privileges, "ALL PRIV"))
}
