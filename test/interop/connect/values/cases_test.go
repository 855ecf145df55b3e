//go:build e2e

package values

import (
	byteorder "encoding/binary"
	"encoding/hex"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// column is a column type with SQL literals. Each column that allows it also gets NULL.
type column struct {
	definition string
	// canonical removes the differences between the ways in which the databases show equal values.
	canonical func(string) string
	// exact lists the values that arrive unchanged everywhere.
	exact []string
	// alerted lists the values that change events cannot hold, so the source must raise an alert.
	alerted []string
	// notInPostgres, notInMariaDB and notInProtobuf list the values that this target or converter must reject.
	notInPostgres, notInMariaDB, notInProtobuf []string
	// needsPostGIS is true if a sink cannot create the column in PostgreSQL without that extension.
	needsPostGIS bool
	// hasNoColumn is true if the JDBC sink has no column type for the events, and so rejects all of them.
	hasNoColumn bool
}

// of splits literals at semicolons.
func of(literals string) []string { return strings.Split(literals, "; ") }

func postgresColumns() []column {
	const texts = `''; ' padded '; 'NULL'; E'a "b"\n\\ ''c'' žluť 😀'`
	return []column{
		{definition: "boolean DEFAULT true", canonical: number, exact: of("true; false")},
		{definition: "smallint DEFAULT 1", canonical: number, exact: of("-32768; 32767; 0")},
		{definition: "integer", canonical: number, exact: of("-2147483648; 2147483647")},
		{definition: "bigint", canonical: number, exact: of("-9223372036854775808; 9223372036854775807")},
		{definition: "oid", canonical: number, exact: of("4294967295")},
		{definition: "real", canonical: number, exact: of("0.1; 1e-30"), notInMariaDB: of("'NaN'; '-Infinity'")},
		{
			definition: "float8 DEFAULT 1.5", canonical: number, notInMariaDB: of("'NaN'; 'Infinity'; '-Infinity'"),
			exact: of("0; 0.30000000000000004; 1.7976931348623157e308; 5e-324"),
		},
		{
			definition: "numeric(12,4) DEFAULT 1", canonical: number, exact: of("0; 0.0049; -99999999.9999"),
			alerted: of("'NaN'"),
		},
		{definition: "numeric(80,40)", canonical: number, exact: of("1.5"), notInMariaDB: of("1e-35; 1e39")},
		{
			definition: "numeric", canonical: number, exact: of("0; 12345678901234567.89; -1e-30; 1e34"),
			notInMariaDB: of("1e-31; 1e35"), alerted: of("'Infinity'"),
		},
		{definition: "money", canonical: number, exact: of("-92233720368547758.07; 0.01")},
		{definition: "text DEFAULT 'new'", exact: of(texts)},
		{definition: "varchar(30) NOT NULL DEFAULT 'new'", exact: of(texts)},
		{definition: "char(3)", exact: of("'a'")},
		{definition: "mood DEFAULT 'ok'", exact: of("'sad'")},
		{definition: "bytea", exact: of(`''; '\x00ff5c27'`), canonical: binary},
		{definition: "uuid DEFAULT gen_random_uuid()", exact: of("'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'")},
		{definition: "json", exact: of(`'{"b": 1,  "a": 12345678901234567.89}'; 'null'`)},
		{definition: "jsonb DEFAULT '{}'", exact: of(`'[1e-30, "é"]'`)},
		{definition: "xml", exact: of("'<a>b</a>'")},
		{definition: "inet", exact: of("'::1'; '10.0.0.1/8'")},
		{definition: "macaddr", exact: of("'08:00:2b:01:02:03'")},
		{definition: "tstzrange", exact: of("'empty'; '[2020-01-01 01:02:03+02,infinity)'")},
		{definition: "bit(9) DEFAULT B'000000001'", canonical: bits, exact: of("B'000000000'; B'100000001'")},
		{definition: "varbit(4)", canonical: bits, exact: of("B'0011'"), alerted: of("B'011'")},
		{
			definition: "date DEFAULT CURRENT_DATE", exact: of("'0001-01-01'; '1582-10-10'; '9999-12-31'"),
			notInMariaDB: of("'infinity'; '-infinity'; '0044-03-15 BC'; '5874897-12-31'"),
		},
		{definition: "time", canonical: duration, exact: of("'00:00'; '23:59:59.999999'; '24:00'")},
		{definition: "time(3)", canonical: duration, exact: of("'01:02:03.004'")},
		{definition: "timetz", canonical: duration, exact: of("'13:14:15.000001+00'"), alerted: of("'13:14+02'")},
		{
			definition: "timestamp DEFAULT now()", canonical: instant,
			exact:        of("'0001-01-01'; '1969-12-31 23:59:59.999999'; '9999-12-31 23:59:59.999999'"),
			notInMariaDB: of("'infinity'; '-infinity'; '0044-03-15 12:00 BC'; '12345-01-01'"),
			alerted:      of("'294276-12-31'"),
		},
		{
			definition: "timestamp(3)", canonical: instant, exact: of("'1969-12-31 23:59:59.999'"),
			notInMariaDB: of("'infinity'; '-infinity'; '294276-12-31'"),
		},
		{
			definition: "timestamptz DEFAULT now()", canonical: instant,
			exact: of("'2024-02-29 13:14:15.123456+05:30'; '1800-01-01 00:00-08'"),
			notInMariaDB: of("'infinity'; '-infinity'; '9999-12-31 23:59:59-05'; '0001-01-01 00:00+02'; " +
				"'0044-03-15 12:00+00 BC'"),
		},
		{
			definition: "interval", canonical: duration, alerted: of("'1 month'; '100000000 years'"),
			exact: of("'0'; '-0.000001 s'; '1.000001 s'; '4.000003 s'; '8.2 s'; '3000000 hours 0.000001 s'"),
		},
		{
			definition: "integer[]", canonical: array, exact: of("'{}'; '{1,-2}'"), notInProtobuf: of("'{1,NULL}'"),
			alerted: of("'{{1},{2}}'; '[0:1]={1,2}'"),
		},
		{definition: "text[]", canonical: array, exact: of(`'{"a b",é}'`), notInProtobuf: of("'{NULL}'")},
		{definition: "point", canonical: points, exact: of("'(1.5,-0.30000000000000004)'")},
		{definition: "lseg", canonical: points, exact: of("'[(1,2),(3,4.5)]'"), needsPostGIS: true},
		{definition: "path", canonical: points, exact: of("'[(1,2),(3,4),(5,0)]'"), needsPostGIS: true},
		{definition: "polygon", canonical: points, exact: of("'((0,0),(1,0),(0,1.5))'"), needsPostGIS: true},
		{definition: "circle", exact: of("'<(1,2),3.5>'"), hasNoColumn: true},
		{definition: "line", exact: of("'{1,-2,0.1}'"), hasNoColumn: true},
		{definition: "pg_lsn", alerted: of("'1/2'")},
	}
}

func mariaDBColumns() []column {
	const texts = `''; ' padded '; 'a "b"\n\\ ''c'' žluť 😀'`
	return []column{
		{definition: "BOOLEAN DEFAULT TRUE", canonical: number, exact: of("TRUE; FALSE")},
		{definition: "TINYINT", canonical: number, exact: of("-128; 127")},
		{definition: "TINYINT UNSIGNED", canonical: number, exact: of("255")},
		{definition: "SMALLINT UNSIGNED", canonical: number, exact: of("65535")},
		{definition: "MEDIUMINT", canonical: number, exact: of("-8388608; 8388607")},
		{definition: "INT UNSIGNED DEFAULT 7", canonical: number, exact: of("0; 4294967295")},
		{definition: "BIGINT", canonical: number, exact: of("-9223372036854775808")},
		{
			definition: "BIGINT UNSIGNED", canonical: number, exact: of("9223372036854775807"),
			alerted: of("9223372036854775808"),
		},
		{definition: "FLOAT", canonical: number, exact: of("0.1; 1234567; 1e-30")},
		{definition: "FLOAT(10,2)", canonical: cents, exact: of("12.34; -0.01; 1234567.88")},
		{definition: "DOUBLE(7,2)", canonical: cents, exact: of("1.14; -0.01")},
		{definition: "DOUBLE", canonical: number, exact: of("0.30000000000000004; -1.7976931348623157e308")},
		{definition: "DECIMAL(65,30) DEFAULT 1", canonical: number, exact: of("0; -1e-30; 12345678901234567.89")},
		{definition: "DECIMAL(40,38)", canonical: number, exact: of("1.5"), notInMariaDB: of("1e-38")},
		{definition: "BIT(12)", canonical: bits, exact: of("0; b'100000000011'")},
		{definition: "VARCHAR(30) DEFAULT 'new'", exact: of(texts), notInPostgres: of(`'a\0b'`)},
		{definition: "LONGTEXT", exact: of(texts)},
		{definition: "TEXT CHARSET latin1", exact: of("'café €'; X'C381C38D8F909D'")},
		{definition: "ENUM('a', 'it''s') DEFAULT 'a'", exact: of("'it''s'")},
		{definition: "SET('x', 'y')", exact: of("''; 'x,y'")},
		{definition: "BINARY(3)", canonical: binary, exact: of("X'01'")},
		{definition: "BLOB", canonical: binary, exact: of("''; X'00ff5c27'")},
		{definition: "JSON", exact: of(`'{"a": 12345678901234567.89}'`)},
		{definition: "UUID", exact: of("'123e4567-e89b-12d3-a456-426614174000'")},
		{definition: "INET6", exact: of("'2001:db8::'")},
		{definition: "POINT", canonical: points, exact: of("POINT(1.5, -0.30000000000000004)")},
		{
			definition: "GEOMETRY", canonical: points, needsPostGIS: true,
			exact: of("POINT(1, 2); ST_GeomFromText('LINESTRING(1 2,3 4.5)', 4326)"),
		},
		{definition: "YEAR", canonical: number, exact: of("1901; 2155"), alerted: of("0")},
		{
			definition: "DATE DEFAULT '2020-02-29'", exact: of("'1000-01-01'; '9999-12-31'"),
			alerted: of("'0000-00-00'; '2020-00-10'; '0001-01-01'"),
		},
		{
			definition: "TIME(6)", canonical: duration, exact: of("'00:00:00.000001'; '24:00:00'"),
			notInPostgres: of("'838:59:59'; '-00:00:00.5'"),
		},
		{definition: "DATETIME NOT NULL", canonical: instant, exact: of("'1000-01-01'"), alerted: of("0")},
		{
			definition: "DATETIME(6) DEFAULT NOW(6)", canonical: instant,
			exact: of("'1969-12-31 23:59:59.999999'; '9999-12-31 23:59:59.999999'"),
		},
		{
			definition: "TIMESTAMP(6) NULL DEFAULT '2020-01-01'", canonical: instant, alerted: of("0"),
			exact: of("'1970-01-01 00:00:01'; '2038-01-19 03:14:07.999999'"),
		},
	}
}

func number(text string) string {
	text = strings.NewReplacer("$", "", ",", "").Replace(text)
	if digit, ok := map[string]string{"t": "1", "f": "0"}[text]; ok {
		return digit
	}
	if n, ok := new(big.Rat).SetString(text); ok {
		return n.RatString()
	}
	return text
}

// cents is for the columns that store an approximation, but show two digits after the decimal point.
func cents(text string) string {
	if n, err := strconv.ParseFloat(text, 32); err == nil {
		return fmt.Sprintf("%.2f", n)
	}
	return text
}

// points returns the coordinates in PostgreSQL's text, or in MariaDB's SRID and Well-Known Binary.
func points(text string) string {
	const typeOffset, headerSize, countSize, polygon = 5, 9, 4, 3
	var numbers []float64
	if strings.ContainsAny(text[:1], "([") {
		for field := range strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune("([,])", r) }) {
			n, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return text
			}
			numbers = append(numbers, n)
		}
		return fmt.Sprint(numbers)
	}
	// A point has no count, a line has that of its points, and a polygon also has that of its rings.
	kind := int(text[typeOffset])
	coordinates := []byte(text[headerSize+(kind-1)*countSize:])
	numbers = make([]float64, len(coordinates)/8)
	if _, err := byteorder.Decode(coordinates, byteorder.LittleEndian, numbers); err != nil {
		return text
	}
	if kind == polygon {
		numbers = numbers[:len(numbers)-2] // The last point repeats the first.
	}
	return fmt.Sprint(numbers)
}

func binary(text string) string {
	if digits, ok := strings.CutPrefix(text, `\x`); ok {
		return digits
	}
	return hex.EncodeToString([]byte(text))
}

// bits accepts PostgreSQL's digits and MariaDB's bytes.
func bits(text string) string {
	if n, ok := new(big.Int).SetString(text, 2); ok {
		return n.String()
	}
	return new(big.Int).SetBytes([]byte(text)).String()
}

var trailingZeros = regexp.MustCompile(`(\.\d*[1-9])0*|\.0+`)

func instant(text string) string {
	return trailingZeros.ReplaceAllString(strings.Replace(text, "+00", "", 1), "$1")
}

// duration returns microseconds, which is also how MariaDB stores an interval.
func duration(text string) string {
	parts := strings.Split(strings.TrimPrefix(instant(text), "-"), ":")
	if len(parts) == 1 {
		return text
	}
	total := new(big.Rat)
	for _, part := range parts {
		n, ok := new(big.Rat).SetString(fmt.Sprint(part, "e6"))
		if !ok {
			return text // It has an offset.
		}
		total.Add(total.Mul(total, big.NewRat(60, 1)), n)
	}
	if strings.HasPrefix(text, "-") {
		total.Neg(total)
	}
	return total.RatString()
}

// array accepts PostgreSQL's arrays and JSON.
func array(text string) string {
	return strings.NewReplacer("{", "[", "}", "]", `"`, "", "NULL", "null").Replace(text)
}
