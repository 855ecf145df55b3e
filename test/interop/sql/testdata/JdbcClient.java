import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.Instant;
import java.util.List;
import java.util.StringJoiner;

/** Reads the data of shopScript with JDBC. The argument is the URL of the server. */
public class JdbcClient {
    public static void main(String[] args) throws SQLException {
        try (Connection connection = DriverManager.getConnection(args[0])) {
            check(true, connection.isValid(60));
            check(Connection.TRANSACTION_READ_COMMITTED, connection.getTransactionIsolation());
            check("public", connection.getSchema());
            metadata(connection.getMetaData());
            preparedStatement(connection);
            pushQuery(connection);
        }
    }

    static void metadata(DatabaseMetaData m) throws SQLException {
        check("moldau", text(m.getCatalogs(), "TABLE_CAT"));
        check("information_schema pg_catalog public", text(m.getSchemas(), "TABLE_SCHEM"));
        check("orders totals", text(m.getTables(null, null, "%", new String[] {"TABLE"}), "TABLE_NAME"));
        check("Stream on topic orders", text(m.getTables("moldau", "public", "ord%", null), "REMARKS"));
        check("1 id int4 2 customer text 3 price numeric 4 placed timestamptz 5 tags _text 6 address json",
            text(m.getColumns(null, "public", "orders", "%"), "ORDINAL_POSITION", "COLUMN_NAME", "TYPE_NAME"));
        check("6 2", text(m.getColumns(null, null, "orders", "price"), "COLUMN_SIZE", "DECIMAL_DIGITS"));
        check("customer 1", text(m.getPrimaryKeys(null, "public", "totals"), "COLUMN_NAME", "KEY_SEQ"));
        check("customer", text(m.getIndexInfo(null, "public", "totals", false, true), "COLUMN_NAME"));
        check("", text(m.getImportedKeys(null, "public", "totals"), "FK_NAME"));
        check(true, text(m.getTypeInfo(), "TYPE_NAME").contains("int8"));
        // Metabase and DBeaver also make these calls.
        check(true, m.getSQLKeywords().contains("emit"));
        check("public", text(m.getSchemas("moldau", "pub%"), "TABLE_SCHEM"));
        check("", text(m.getExportedKeys(null, "public", "totals"), "FK_NAME"));
        check(Connection.TRANSACTION_READ_COMMITTED, m.getDefaultTransactionIsolation());
    }

    static void preparedStatement(Connection connection) throws SQLException {
        Instant placed = Instant.parse("2026-03-01T12:00:00.250Z");
        PreparedStatement query = connection.prepareStatement(
            "SELECT * FROM orders WHERE id = ? AND price > ? AND placed = ? AND customer = ANY(?)");
        // The driver changes to a named statement and the binary format after five executions.
        for (int i = 0; i < 7; i++) {
            query.setLong(1, 1);
            query.setBigDecimal(2, new BigDecimal("12.499"));
            query.setTimestamp(3, Timestamp.from(placed));
            query.setArray(4, connection.createArrayOf("text", new String[] {"ann", "x"}));
            ResultSet rows = query.executeQuery();
            check(true, rows.next());
            check(new BigDecimal("12.50"), rows.getObject("price"));
            check(placed, rows.getTimestamp("placed").toInstant());
            check(List.of("a b", "c"), List.of((String[]) rows.getArray("tags").getArray()));
            check("{\"CITY\":\"Brno\"}", rows.getObject("address").toString());
            check("numeric", rows.getMetaData().getColumnTypeName(3));
            check("int4", rows.getMetaData().getColumnTypeName(1));
            check(false, rows.getMetaData().isAutoIncrement(1));
        }
    }

    static void pushQuery(Connection connection) throws SQLException {
        connection.setReadOnly(true);
        connection.setAutoCommit(false);
        Statement statement = connection.createStatement();
        statement.execute("SET auto.offset.reset = earliest");
        statement.setFetchSize(1);
        try (ResultSet rows = statement.executeQuery("SELECT id FROM orders EMIT CHANGES")) {
            for (int id = 1; id <= 3; id++) {
                check(true, rows.next());
                check(id, rows.getInt(1));
            }
        }
        statement.setQueryTimeout(1);
        try {
            statement.executeQuery("SELECT id FROM orders WHERE id < 0 EMIT CHANGES");
            throw new AssertionError("the push query has ended");
        } catch (SQLException e) {
            check("57014", e.getSQLState());
        }
        connection.rollback();
        statement.setQueryTimeout(0);
        check("2", text(statement.executeQuery("SELECT n FROM totals WHERE customer = 'ann'"), "n"));
    }

    static String text(ResultSet rows, String... columns) throws SQLException {
        StringJoiner values = new StringJoiner(" ");
        while (rows.next()) {
            for (String column : columns) {
                values.add(rows.getString(column));
            }
        }
        return values.toString();
    }

    static void check(Object want, Object got) {
        if (!want.equals(got)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }
}
