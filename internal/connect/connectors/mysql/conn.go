package mysql

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-mysql-org/go-mysql/client"
	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/security/tlsconfig"
)

// newTLSConfig returns nil if TLS is disabled.
func newTLSConfig(settings *connect.Config) (*tls.Config, error) {
	load, verifies := tlsconfig.Client, true
	switch settings.String("database.ssl.mode") {
	case "disabled", "disable":
		return nil, nil
	case "preferred", "required", "trust":
		verifies = false
	case "verify_ca", "verify-ca":
		load = tlsconfig.ClientVerifyingCA
	}
	config, err := load(settings, "database.")
	if err != nil {
		return nil, err
	}
	if !verifies {
		tlsconfig.TrustAll(config) // These modes encrypt the connection, but do not authenticate the server.
	}
	config.ServerName = settings.String("database.hostname")
	return config, nil
}

// conn is a connection to the server. It is closed when the context of config.connect ends.
type conn struct {
	client *client.Conn
	// close may be called more than once, and concurrently with the use of the connection.
	close func()
}

// connect logs in. If readTimeout is not 0, the server must never be silent for longer.
func (c *config) connect(ctx context.Context, readTimeout time.Duration) (*conn, error) {
	db, err := c.login(ctx, c.tls, readTimeout)
	// The library has no error value for this case.
	if err != nil && strings.Contains(err.Error(), "does not support TLS") &&
		c.settings.String("database.ssl.mode") == "preferred" {
		db, err = c.login(ctx, nil, readTimeout)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot connect to %s: %w", c.address, err)
	}
	return db, nil
}

func (c *config) login(ctx context.Context, tlsConfig *tls.Config, readTimeout time.Duration) (*conn, error) {
	timeout := c.settings.Millis("connect.timeout.ms")
	socket, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, "tcp", c.address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer time.AfterFunc(timeout, cancel).Stop()
	db := &conn{close: cancel}
	db.client, err = client.ConnectWithDialer(ctx, "tcp", c.address, c.settings.String("database.user"),
		c.settings.String("database.password"), "",
		func(context.Context, string, string) (net.Conn, error) { return socket, nil },
		func(options *client.Conn) error {
			options.ReadTimeout = readTimeout
			options.SetTLSConfig(tlsConfig)
			return options.SetCollation("utf8mb4_general_ci") // Every version has this collation.
		})
	if err == nil {
		// The timeouts let the connection outlast a paused task. sql_mode affects the output of SHOW CREATE TABLE.
		err = db.exec("SET NAMES utf8mb4", "SET time_zone = '+00:00', sql_mode = '', sql_quote_show_create = 1, "+
			"net_write_timeout = 3600, wait_timeout = 86400")
	}
	if err == nil {
		err = db.exec(splitStatements(c.settings.String("database.initial.statements"))...)
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return db, nil
}

// splitStatements splits at single semicolons. A double semicolon stands for the character itself.
func splitStatements(list string) (statements []string) {
	const escaped = "\x00"
	for statement := range strings.SplitSeq(strings.ReplaceAll(list, ";;", escaped), ";") {
		if strings.TrimSpace(statement) != "" {
			statements = append(statements, strings.ReplaceAll(statement, escaped, ";"))
		}
	}
	return statements
}

func (db *conn) exec(statements ...string) error {
	for _, statement := range statements {
		if _, err := db.query(statement); err != nil {
			return err
		}
	}
	return nil
}

// query returns all rows of a small result. NULL becomes "".
func (db *conn) query(statement string) ([][]string, error) {
	result, err := db.client.Execute(statement)
	if err != nil {
		return nil, fmt.Errorf("%.60s: %w", statement, err)
	}
	defer result.Close()
	if result.Resultset == nil {
		return nil, nil
	}
	rows := make([][]string, len(result.Values))
	for i, values := range result.Values {
		for j := range values {
			rows[i] = append(rows[i], text(&values[j]))
		}
	}
	return rows, nil
}

// text returns a copy of a value in the form in which the server has sent it.
func text(value *protocol.FieldValue) string {
	switch value.Type {
	case protocol.FieldValueTypeSigned:
		return strconv.FormatInt(value.AsInt64(), 10)
	case protocol.FieldValueTypeUnsigned:
		return strconv.FormatUint(value.AsUint64(), 10)
	case protocol.FieldValueTypeFloat:
		return strconv.FormatFloat(value.AsFloat64(), 'g', -1, 64)
	case protocol.FieldValueTypeString:
		return string(value.AsString())
	}
	return ""
}

// pairs returns the second column of a result by the first.
func (db *conn) pairs(statement string) (map[string]string, error) {
	rows, err := db.query(statement)
	values := make(map[string]string, len(rows))
	for _, row := range rows {
		values[row[0]] = row[1]
	}
	return values, err
}

// hasCode reports whether the server has returned one of the error codes.
func hasCode(err error, codes ...uint16) bool {
	serverError, ok := errors.AsType[*protocol.MyError](err)
	return ok && slices.Contains(codes, serverError.Code)
}

func isDenied(err error) bool {
	return hasCode(err, protocol.ER_ACCESS_DENIED_ERROR, protocol.ER_DBACCESS_DENIED_ERROR,
		protocol.ER_TABLEACCESS_DENIED_ERROR, protocol.ER_SPECIFIC_ACCESS_DENIED_ERROR)
}

// isTransient reports whether a new connection is likely to succeed.
func isTransient(err error) bool {
	const connectionKilled = 1927 // MariaDB
	_, isNetwork := errors.AsType[net.Error](err)
	return isNetwork || errors.Is(err, protocol.ErrBadConn) || errors.Is(err, io.EOF) ||
		hasCode(err, protocol.ER_SERVER_SHUTDOWN, protocol.ER_CON_COUNT_ERROR, protocol.ER_QUERY_INTERRUPTED,
			protocol.ER_LOCK_WAIT_TIMEOUT, protocol.ER_TABLE_DEF_CHANGED, connectionKilled)
}
