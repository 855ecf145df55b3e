package pgwire

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/pgcatalog"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// statement is a command that the session has classified.
type statement struct {
	*command
	// verb is the first word in upper case.
	verb string
	// action executes the statement in the session. It is nil if the engine executes the statement.
	action action
	// declared has the OIDs of the parameters' types if the client declares none.
	declared []uint32
	// columns and parameters of a statement for the engine are set by prepare.
	columns    []catalog.Column
	parameters []*pgcatalog.Type
	size       int // as charged to session.heldSize
}

// action executes a statement, and returns its command tag.
type action func(ctx context.Context, p *portal) (tag string, err error)

func (s *session) newStatement(c *command) (_ *statement, err error) {
	st := &statement{command: c, verb: strings.ToUpper(c.next().Text)}
	switch st.verb {
	case "BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE":
		st.action = s.parseTransaction(st)
	case "SET":
		st.action, err = s.parseSet(c)
	case "RESET":
		st.action = s.parseReset(c)
	case "UNSET", "DEFINE", "UNDEFINE":
		st.action = s.changeEngineSession(c.text)
	case "SHOW":
		st.action = s.parseShow(st)
	case "DEALLOCATE":
		st.action = s.parseDeallocate(c)
	case "DISCARD":
		st.action = s.parseDiscard(c)
	case "DECLARE":
		st.action, err = s.parseDeclare(c)
	case "FETCH", "MOVE":
		st.action, err = s.parseFetch(st)
	case "CLOSE":
		st.action = s.parseClose(c)
	case "COPY":
		st.action, err = s.parseCopy(c)
	case "UNLISTEN": // Pools send it to reset a connection. LISTEN is not supported, so there is nothing to undo.
		st.action = func(context.Context, *portal) (string, error) { return "UNLISTEN", nil }
	case "SELECT":
		st.action = s.parseUnlockAll(st)
	case "WITH":
		st.replaceDriverQuery()
	case "CREATE", "ALTER", "DROP", "INSERT", "UPDATE", "DELETE", "MERGE", "TRUNCATE", "GRANT", "REVOKE":
		// The engine enforces read-only access, but it would report most of these as syntax errors.
		err = errorf(readOnlyTransaction, "cannot execute %s, because the PostgreSQL protocol is read-only", st.verb).
			withHint("use `moldau sql` or the REST API to change streams and tables")
	}
	c.head = nil
	if err != nil {
		return nil, err
	}
	return st, s.checkTransaction(st)
}

// prepare asks the engine for the columns and the parameters of a query. The client may have declared the types of
// parameters, and then sends their values in those types.
func (s *session) prepare(ctx context.Context, st *statement, declared []uint32) error {
	const unknownOID = 705
	if len(declared) == 0 {
		declared = st.declared
	}
	parameters := make([]api.Parameter, len(declared))
	for i, oid := range declared {
		if t := pgcatalog.TypeByOID(oid); t != nil {
			parameters[i].Type = t.SQLType()
		} else if oid != 0 && oid != unknownOID {
			return errorf(featureNotSupported, "the type of the parameter $%d (OID %d) is not supported", i+1, oid).
				withHint("pass the value as text or as a number")
		}
	}
	header, err := s.server.config.Engine.Prepare(ctx, s.request(st.text, parameters))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return st.locate(err)
	}
	st.setColumns(header.Columns)
	st.parameters = make([]*pgcatalog.Type, len(header.Parameters))
	if len(header.Parameters) == 0 {
		return nil
	}
	uuids := uuidParameters(st.text)
	for i, inferred := range header.Parameters {
		st.parameters[i] = pgcatalog.TypeOf(inferred)
		if i < len(declared) && parameters[i].Type != nil {
			st.parameters[i] = pgcatalog.TypeByOID(declared[i])
		} else if oid, ok := uuids[i+1]; ok && pgcatalog.TypeByOID(oid).SQLType().Equal(inferred) {
			st.parameters[i] = pgcatalog.TypeByOID(oid)
		}
	}
	return nil
}

// uuidParameters returns the OIDs of the parameters that a query casts to uuid or uuid[], by number. The engine treats
// a UUID as text, but asyncpg sends a UUID object only for a parameter of that type.
func uuidParameters(query string) map[int]uint32 {
	const uuidOID, uuidArrayOID = 2950, 2951
	oids := map[int]uint32{}
	var last [3]syntax.Token
	note := func(parameter, operator, name syntax.Token, oid uint32) {
		digits, isParameter := strings.CutPrefix(parameter.Text, "$")
		if isParameter && (operator.Text == "::" || isWord(operator, "AS")) && isWord(name, "uuid") {
			number, _ := strconv.Atoi(digits)
			oids[number] = oid
		}
	}
	for token := range syntax.Tokens(query) {
		note(last[1], last[2], token, uuidOID)
		if token.Text == "[" {
			note(last[0], last[1], last[2], uuidArrayOID)
		}
		last = [3]syntax.Token{last[1], last[2], token}
	}
	return oids
}

// setColumns stores columns with the names that the client expects. A name that the statement quotes keeps its case.
func (st *statement) setColumns(columns []catalog.Column) {
	isQuoted := map[string]bool{}
	for _, c := range columns {
		isQuoted[c.Name] = false
	}
	for token := range syntax.Tokens(st.text) {
		if _, ok := isQuoted[token.Value]; ok && token.Kind == syntax.QuotedToken {
			isQuoted[token.Value] = true
		}
	}
	st.columns = slices.Clone(columns)
	for i, c := range columns {
		if !isQuoted[c.Name] {
			st.columns[i].Name = pgcatalog.FoldName(c.Name)
		}
	}
}

// resultColumns returns the columns of the rows that executing the statement sends.
func (st *statement) resultColumns() []catalog.Column {
	if st.verb == "DECLARE" {
		return nil
	}
	return st.columns
}

func textColumns(names ...string) []catalog.Column {
	columns := make([]catalog.Column, len(names))
	for i, name := range names {
		columns[i] = catalog.Column{Name: name, Type: types.String}
	}
	return columns
}

func (s *session) parseDeallocate(c *command) action {
	c.accept("PREPARE")
	isAll, name := c.accept("ALL"), c.name()
	return func(context.Context, *portal) (string, error) {
		if isAll {
			s.closeStatements()
			return "DEALLOCATE ALL", nil
		}
		_, err := s.findStatement(name)
		s.closeStatement(name)
		return "DEALLOCATE", err
	}
}

func (s *session) parseDiscard(c *command) action {
	if !c.accept("ALL") {
		return nil
	}
	return func(context.Context, *portal) (string, error) {
		s.closePortals()
		s.closeStatements()
		s.settings = s.initialSettings
		return "DISCARD ALL", nil
	}
}
