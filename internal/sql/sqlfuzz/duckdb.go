package sqlfuzz

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/sql/types"
)

// The comparison with DuckDB is exact, with these allowances:
//
//   - DuckDB fails if a number overflows, where Moldau's deviations become infinite. It
//     also fails for a DECIMAL with too many digits. Such queries are counted and not compared.
//   - The templates of the operators and the aggregates translate what the dialects define differently.
//   - DuckDB rounds after each addition of a DOUBLE, so its sums depend on the order of the rows. The error of a sum of
//     n terms is at most n * 2^-53 times the sum of their magnitudes (Higham, 1993). For such an aggregate, DuckDB
//     returns its result and that magnitude. If the magnitude overflows, DuckDB's result means nothing.
const (
	duckDBSubject = "DuckDB"
	// relativeError is that bound for 9,000 terms.
	relativeError = 1e-12
	// maxPrecision is that of DuckDB's DECIMAL.
	maxPrecision = 38
)

//go:embed duckdb.py
var duckDBProgram string

// duckDBProcess is a Python process that runs duckDBProgram.
type duckDBProcess struct {
	requests  *json.Encoder
	responses *json.Decoder
}

func startDuckDB(t *testing.T, python string) *duckDBProcess {
	t.Helper()
	// With -P, the name duckdb refers to the package and not to the file in the current directory.
	command := exec.CommandContext(t.Context(), python, "-P", "-c", duckDBProgram)
	command.Stderr = os.Stderr
	in, out := must.Get(command.StdinPipe())(t), must.Get(command.StdoutPipe())(t)
	must.OK(t, command.Start())
	t.Cleanup(func() { _ = command.Wait() }) // The end of the context has killed it.
	return &duckDBProcess{json.NewEncoder(in), json.NewDecoder(out)}
}

// compareWithDuckDB sends DuckDB the rows that Moldau has in the inputs of a check, and compares its result with rows.
func (s *search) compareWithDuckDB(system System, c check, rows [][]any, outcomes map[string]int) *fault {
	query := "SELECT * FROM (" + c.duckDB + ")"
	var tables []string
	for _, input := range c.inputs {
		result, err := system.Select("SELECT * FROM " + input.name)
		if err != nil {
			return &fault{types.AsError(err).Message, input.name}
		}
		tables = append(tables, input.name+" AS ("+asValues(result)+")")
	}
	var response struct {
		Rows        []any
		Error       string
		IsDataError bool
	}
	must.OK(s.t, s.duckDB.requests.Encode("WITH "+strings.Join(tables, ", ")+" "+query))
	must.OK(s.t, s.duckDB.responses.Decode(&response))
	switch {
	case response.IsDataError:
		outcomes[duckDBSubject+invalidValue]++
		return nil
	case response.Error != "":
		summary, _, _ := strings.Cut(response.Error, "\n")
		return &fault{"DuckDB: " + summary, c.duckDB}
	}
	var theirs [][]any
	for _, row := range response.Rows {
		theirs = append(theirs, s.decode(row).([]any))
	}
	// An inexact column follows the key of its row, so it does not affect the order.
	got, want := s.sorted(rows), s.sorted(theirs)
	if !slices.EqualFunc(rows, theirs, func(a, b []any) bool { return slices.EqualFunc(a, b, s.agrees) }) {
		return &fault{"DuckDB: the results differ", describe(c.want, got) + describe("-- DuckDB: "+c.duckDB, want)}
	}
	outcomes[duckDBSubject+outcomeOf(got)]++
	return nil
}

// asValues returns a query for DuckDB with the scalar columns of a result, and with the position of each row as N.
func asValues(result Result) string {
	columns, rows := []string{"V[1]::INT AS N"}, []string{"[NULL]"}
	for i, c := range result.Columns {
		cell := fmt.Sprintf("V[%d]::%s", i+2, c.Type)
		if c.Type.Precision > maxPrecision {
			cell = "'too many digits'::INT" // The query fails if it reads this column.
		}
		if !c.Type.IsCompound() {
			columns = append(columns, cell+" AS "+c.Name)
		}
	}
	for n, row := range result.Rows {
		cells := []string{fmt.Sprintf("'%d'", n)}
		for i, value := range row {
			if t := result.Columns[i].Type; value == nil || t.IsCompound() {
				cells = append(cells, "NULL")
			} else {
				cells = append(cells, "'"+types.Text(t, value)+"'")
			}
		}
		rows = append(rows, "["+strings.Join(cells, ", ")+"]")
	}
	// The first row is only there for the type of an empty list.
	return "SELECT " + strings.Join(columns, ", ") + " FROM UNNEST([" + strings.Join(rows, ", ") + "][2:]) AS U (V)"
}

// decode reverses the function encode of duckDBProgram.
func (s *search) decode(encoded any) any {
	switch v := encoded.(type) {
	case []any:
		for i := range v {
			v[i] = s.decode(v[i])
		}
	case map[string]any:
		if number, ok := v["double"].(string); ok {
			return must.Get(strconv.ParseFloat(number, 64))(s.t)
		}
		if number, ok := v["exact"].(string); ok {
			return must.Get(decimal.NewFromString(number))(s.t)
		}
		entries := types.MapValue{}
		for _, entry := range s.decode(v["map"]).([]any) {
			entries = append(entries, types.Entry{Key: entry.([]any)[0], Value: entry.([]any)[1]})
		}
		return entries
	}
	return encoded
}

// agrees reports whether a value of Moldau equals one of DuckDB, which may be a pair of a result and its magnitude.
func (s *search) agrees(ours, theirs any) bool {
	pair, isPair := theirs.([]any)
	if _, isArray := ours.([]any); isArray || !isPair || len(pair) != 2 {
		return s.format(ours) == s.format(theirs)
	}
	x, isNumber := ours.(float64)
	y, isTheirsNumber := pair[0].(float64)
	magnitude, _ := pair[1].(float64)
	if s.format(ours) == s.format(pair[0]) || math.IsInf(magnitude, 0) || math.IsNaN(magnitude) {
		return true
	}
	return isNumber && isTheirsNumber && math.Abs(x-y) <= relativeError*magnitude
}
