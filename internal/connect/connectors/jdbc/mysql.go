package jdbc

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

// mySQL implements database for MySQL and MariaDB.
type mySQL struct {
	config *mysql.Config
	// sessionVariables holds assignments for a SET statement.
	sessionVariables string
	// addedModes lists what each session adds to its sql_mode.
	addedModes string
	// isZeroDateNull is true if the date 0000-00-00 is read as null instead of being an error.
	isZeroDateNull bool
	// seesOneDatabase is true if a source looks for tables only in the database of the URL.
	seesOneDatabase bool
}

// harmlessMySQLParameters lists the parameters of the Java drivers that cannot change any result. The time zones are
// among them, because the connectors pass their own time zone with each value.
const harmlessMySQLParameters = `autoReconnect autoReconnectForPools maxReconnects failOverReadOnly useUnicode
	rewriteBatchedStatements useBulkStmts cachePrepStmts prepStmtCacheSize prepStmtCacheSqlLimit useServerPrepStmts
	useCursorFetch defaultFetchSize socketTimeout tcpKeepAlive tcpNoDelay useCompression useLocalSessionState
	serverTimezone connectionTimeZone useLegacyDatetimeCode useJDBCCompliantTimezoneShift useTimezone allowMultiQueries
	tinyInt1isBit nullNamePatternMatchesAll useInformationSchema useAffectedRows
	permitMysqlScheme trustCertificateKeyStoreType clientCertificateKeyStoreType trustStoreType keyStoreType`

func newMySQL(v vendor, u *jdbcURL, files connect.Files) (_ database, err error) {
	if len(u.hosts) > 1 {
		return nil, errors.New("a MySQL URL must have only one host. Use a proxy or a DNS name for failover")
	}
	config := mysql.NewConfig()
	config.Net, config.Addr, config.DBName = "tcp", u.hosts[0].String(), u.database
	config.User, config.Passwd = u.take("user"), u.take("password")
	config.Timeout = u.takeConnectTimeout(time.Millisecond)
	config.Logger = &mysql.NopLogger{}
	config.InterpolateParams = true // This saves two round trips for each statement.
	config.MaxAllowedPacket = 0     // The driver asks the server.
	mode := mySQLTLSMode(u)
	config.AllowFallbackToPlaintext = mode == tlsPrefer
	if config.TLS, err = mode.config(u.hosts[0].host, files, mySQLStores(u)); err != nil {
		return nil, err
	}
	if err := config.Apply(mysql.TinyInt1IsBool(false)); err != nil {
		return nil, err
	}
	zeroDate := u.take("zeroDateTimeBehavior", "EXCEPTION", "CONVERT_TO_NULL", "convertToNull")
	db := &mySQL{
		config:           config,
		sessionVariables: u.take("sessionVariables"),
		isZeroDateNull:   zeroDate != "" && zeroDate != "EXCEPTION",
		seesOneDatabase: cmp.Or(
			u.takeBool("nullDatabaseMeansCurrent"),
			u.takeBool("nullCatalogMeansCurrent"),
		) == "true",
	}
	// Strict mode rejects a value instead of truncating it, also in a table without transactions.
	db.addedModes = "STRICT_ALL_TABLES"
	if v == debezium {
		db.addedModes += ",NO_AUTO_VALUE_ON_ZERO" // In a change event, the ID 0 is not a request for a new ID.
	}
	u.take("characterEncoding", "UTF-8", "UTF8", "utf8mb4")
	u.take("characterSetResults", "UTF-8", "UTF8", "utf8mb4")
	u.take("allowPublicKeyRetrieval", "true")
	for name := range strings.FieldsSeq(`allowLoadLocalInfile allowLocalInfile allowUrlInLocalInfile autoDeserialize
		createDatabaseIfNotExist`) {
		u.take(name, "false")
	}
	return db, u.finish(harmlessMySQLParameters)
}

func mySQLTLSMode(u *jdbcURL) tlsMode {
	modes := map[string]tlsMode{
		"DISABLED": tlsDisable, "PREFERRED": tlsPrefer, "REQUIRED": tlsRequire, "VERIFY_CA": tlsVerifyCA,
		"VERIFY_IDENTITY": tlsVerifyFull,
		// These are the names in MariaDB's driver.
		"disable": tlsDisable, "trust": tlsRequire, "verify-ca": tlsVerifyCA, "verify-full": tlsVerifyFull,
	}
	mode := modes[u.take("sslMode", sorts.SortedKeys(modes)...)]
	use, require, verify := u.takeBool("useSSL"), u.takeBool("requireSSL"), u.takeBool("verifyServerCertificate")
	trustsAll := u.takeBool("trustServerCertificate") == "true"
	switch {
	case mode != "":
		return mode
	case use == "false":
		return tlsDisable
	case verify == "true":
		return tlsVerifyCA
	case u.scheme == "mariadb" && use == "true" && !trustsAll:
		return tlsVerifyFull
	case require == "true", u.scheme == "mariadb" && use == "true":
		return tlsRequire
	}
	return tlsPrefer
}

// mySQLStores translates the parameters that name certificates and keys into Kafka's ssl.* settings.
func mySQLStores(u *jdbcURL) map[string]string {
	path := func(url string) string { return strings.TrimPrefix(strings.TrimPrefix(url, "file:"), "//") }
	return map[string]string{
		"ssl.truststore.location": path(
			cmp.Or(u.take("trustCertificateKeyStoreUrl"), u.take("trustStore"), u.take("serverSslCert"))),
		"ssl.truststore.password": cmp.Or(u.take("trustCertificateKeyStorePassword"), u.take("trustStorePassword")),
		"ssl.keystore.location":   path(cmp.Or(u.take("clientCertificateKeyStoreUrl"), u.take("keyStore"))),
		"ssl.keystore.password":   cmp.Or(u.take("clientCertificateKeyStorePassword"), u.take("keyStorePassword")),
		"ssl.enabled.protocols":   cmp.Or(u.take("tlsVersions"), u.take("enabledTLSProtocols")),
	}
}

func (m *mySQL) connect(ctx context.Context) (session, error) {
	connector, err := mysql.NewConnector(m.config)
	if err != nil {
		return nil, err
	}
	s := &mySQLSession{db: m, pool: sql.OpenDB(connector)}
	handshake, cancel := context.WithTimeout(ctx, m.config.Timeout)
	defer cancel()
	if s.conn, err = s.pool.Conn(handshake); err != nil {
		return nil, errors.Join(err, s.pool.Close())
	}
	// The long net_write_timeout lets a source wait for Kafka in the middle of a result.
	settings := fmt.Sprintf("SET autocommit = 1, net_write_timeout = 3600, wait_timeout = %.0f",
		2*maxSourceIdle.Seconds())
	if m.sessionVariables != "" {
		settings += ", " + m.sessionVariables
	}
	// The URL must not override these. The escaping of arguments depends on the character set.
	fixed := "SET NAMES utf8mb4, sql_mode = TRIM(LEADING ',' FROM CONCAT(" +
		"REPLACE(@@sql_mode, 'EMPTY_STRING_IS_NULL', 'STRICT_ALL_TABLES'), '," + m.addedModes + "'))"
	for _, statement := range []string{settings, fixed} {
		if err := s.exec(ctx, statement); err != nil {
			s.close()
			return nil, err
		}
	}
	return s, nil
}

func (*mySQL) quote(identifier string) string {
	return "`" + strings.ReplaceAll(identifier, "`", "``") + "`"
}

func (*mySQL) storedName(identifier string, _ bool) string { return identifier }

func (*mySQL) literal(arg any) string {
	switch arg := arg.(type) {
	case nil:
		return "NULL"
	case []byte:
		return fmt.Sprintf("X'%x'", arg)
	case string:
		// This is safe in every sql_mode. A hexadecimal string is not: MariaDB parses a default again without escaping
		// it.
		return "'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(arg) + "'"
	default:
		return fmt.Sprint(arg)
	}
}

func (*mySQL) placeholder(int) string { return "?" }

func (*mySQL) onConflict(keys, others []string) string {
	if len(others) == 0 {
		others = keys
	}
	return " ON DUPLICATE KEY UPDATE " +
		joinEach(others, ", ", func(name string) string { return name + " = VALUES(" + name + ")" })
}

func (*mySQL) columnsQuery(table tableName) (string, []any) {
	return `SELECT column_name, is_nullable = 'YES', extra LIKE '%auto_increment%', column_type
		FROM information_schema.columns
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? ORDER BY ordinal_position`,
		[]any{table.schema, table.name}
}

func (m *mySQL) tablesQuery(catalogPattern, _ string) (string, []any) {
	return `SELECT table_schema, table_name, IF(table_type = 'VIEW', 'VIEW', 'TABLE') FROM information_schema.tables
		WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
			AND table_type <> 'SEQUENCE' AND table_schema LIKE ? AND (table_schema = DATABASE() OR ?)`,
		[]any{cmp.Or(catalogPattern, "%"), catalogPattern != "" || !m.seesOneDatabase}
}

// classify uses error numbers where the SQLSTATE is too general.
func (*mySQL) classify(err error) errorKind {
	if errors.Is(err, mysql.ErrPktTooLarge) {
		return badRow
	}
	serverError, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return transient
	}
	switch serverError.Number {
	// These are a packet that is too large, truncated data, a missing default, a wrong encoding, a view's CHECK OPTION,
	// and a CHECK constraint.
	case 1153, 1265, 1364, 1366, 1369, 3819:
		return badRow
	// These are a full disk or table, too many connections, a lock timeout, a read-only server, and a killed or idle
	// session.
	case 1021, 1114, 1203, 1226, 1205, 1290, 1792, 1836, 1317, 1927, 4031:
		return transient
	}
	switch string(serverError.SQLState[:2]) {
	case "22", "23", "45": // These are invalid data, constraints, and SIGNAL in a trigger.
		return badRow
	case "08", "40": // These are connections and deadlocks.
		return transient
	}
	return permanent
}

// mySQLSession holds on to one connection, because database/sql would replace a pooled one in mid-transaction.
type mySQLSession struct {
	db   *mySQL
	pool *sql.DB
	conn *sql.Conn
	// hasShortTimeout is true once wait_timeout is maxIdleInTransaction.
	hasShortTimeout bool
}

func (s *mySQLSession) exec(ctx context.Context, sql string, args ...any) error {
	_, err := s.conn.ExecContext(ctx, sql, args...)
	return err
}

func (s *mySQLSession) queryAll(ctx context.Context, sql string, args ...any) (all [][]string, _ error) {
	rows, err := s.query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	for {
		values, err := rows.next()
		if values == nil {
			return all, err
		}
		all = append(all, textRow(values))
	}
}

func (s *mySQLSession) query(ctx context.Context, query string, args ...any) (*mySQLRows, error) {
	rows, err := s.conn.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	types, err := rows.ColumnTypes()
	if err != nil {
		return nil, errors.Join(err, rows.Close())
	}
	r := &mySQLRows{rows: rows, types: types, values: make([][]byte, len(types))}
	for i := range r.values {
		r.targets = append(r.targets, &r.values[i])
	}
	return r, nil
}

func (s *mySQLSession) stream(ctx context.Context, sql string) ([]resultColumn, rowReader, error) {
	rows, err := s.query(ctx, sql)
	if err != nil {
		return nil, nil, err
	}
	columns := make([]resultColumn, len(rows.types))
	for i, t := range rows.types {
		c := resultColumn{kind: mySQLKind(t.DatabaseTypeName()), isZeroDateNull: s.db.isZeroDateNull}
		precision, scale, _ := t.DecimalSize()
		c.name, c.precision, c.scale = t.Name(), int(precision), int(scale)
		c.isNullable, _ = t.Nullable()
		columns[i] = c
	}
	return columns, rows.next, nil
}

// mySQLKind returns the kind that corresponds to the JDBC type in MySQL's Java driver.
func mySQLKind(name string) columnKind {
	switch name {
	case "BIT":
		return kindBits
	case "TINYINT":
		return kindInt8
	case "SMALLINT", "UNSIGNED TINYINT":
		return kindInt16
	case "INT", "MEDIUMINT", "UNSIGNED SMALLINT":
		return kindInt32
	case "BIGINT", "UNSIGNED BIGINT", "UNSIGNED INT", "UNSIGNED MEDIUMINT":
		return kindInt64
	case "FLOAT":
		return kindFloat32
	case "DOUBLE":
		return kindFloat64
	case "DECIMAL":
		return kindDecimal
	case "CHAR", "VARCHAR", "TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT", "ENUM", "SET", "JSON":
		return kindString
	case "BINARY", "VARBINARY", "TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB", "GEOMETRY", "VECTOR":
		return kindBytes
	case "DATE", "YEAR":
		return kindDate
	case "TIME":
		return kindTime
	case "DATETIME", "TIMESTAMP":
		return kindTimestamp
	}
	return kindUnsupported
}

type mySQLRows struct {
	rows    *sql.Rows
	types   []*sql.ColumnType
	values  [][]byte
	targets []any
}

func (r *mySQLRows) next() ([][]byte, error) {
	if !r.rows.Next() {
		return nil, r.rows.Err()
	}
	if err := r.rows.Scan(r.targets...); err != nil {
		return nil, errors.Join(err, r.rows.Close())
	}
	return r.values, nil
}

func (s *mySQLSession) begin(ctx context.Context) error {
	if !s.hasShortTimeout {
		if err := s.exec(ctx, fmt.Sprintf("SET wait_timeout = %.0f", maxIdleInTransaction.Seconds())); err != nil {
			return err
		}
		s.hasShortTimeout = true
	}
	return s.exec(ctx, "BEGIN")
}

// apply combines consecutive inserts into statements with many rows.
func (s *mySQLSession) apply(ctx context.Context, writes []write) error {
	const maxBytes, maxArguments = 1 << 20, 30_000
	for len(writes) > 0 {
		current := writes[0].statement
		var args []any
		rows, size := 0, 0
		for rows == 0 || rows < len(writes) && writes[rows].statement == current && current.row != "" &&
			size+writes[rows].size() < maxBytes && len(args) < maxArguments {
			args, size = append(args, writes[rows].args...), size+writes[rows].size()
			rows++
		}
		if err := s.exec(ctx, current.sql(rows), args...); err != nil {
			return err
		}
		writes = writes[rows:]
	}
	return nil
}

func (s *mySQLSession) close() {
	_, _ = s.conn.Close(), s.pool.Close() // The socket is closed even if these calls fail.
}
