package pgwire

import (
	"context"

	"github.com/jackc/pgx/v5/pgproto3"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	maxPortals = 32
	// maxHeldSize bounds the memory of a session's statements and portals.
	maxHeldSize = 8 << 20
	// objectSize is the approximate overhead of a statement or a portal, and itemSize that of a parameter or a type.
	objectSize = 1024
	itemSize   = 128
)

func (s *session) handleParse(ctx context.Context, m *pgproto3.Parse) error {
	if m.Name != "" && s.statements[m.Name] != nil {
		return errorf(duplicateStatement, "the prepared statement %q already exists", m.Name)
	}
	s.closeStatement(m.Name)
	var only *command
	for c := range splitCommands(m.Query) {
		if only != nil {
			return errorf(syntaxError, "a prepared statement cannot have several commands").
				withHint("send them one at a time")
		}
		only = c
	}
	st, err := s.newStatement(only)
	if err != nil {
		return err
	}
	if st.action == nil && st.text != "" || st.verb == "DECLARE" {
		if err := s.prepare(ctx, st, m.ParameterOIDs); err != nil {
			return err
		}
	}
	st.size = len(m.Name) + st.memory()
	if err := s.hold(st.size); err != nil {
		return err
	}
	s.statements[m.Name] = st
	s.conn.send(&pgproto3.ParseComplete{})
	return nil
}

func (s *session) handleBind(m *pgproto3.Bind) error {
	st, err := s.findStatement(m.PreparedStatement)
	if err != nil {
		return err
	}
	if len(m.Parameters) != len(st.parameters) {
		return errorf(protocolViolation, "the statement has %d parameters, but the client sent %d values",
			len(st.parameters), len(m.Parameters))
	}
	inputFormats := formats(m.ParameterFormatCodes)
	p := &portal{statement: st, formats: m.ResultFormatCodes, parameters: make([]api.Parameter, len(m.Parameters))}
	if !inputFormats.fits(len(m.Parameters)) || !p.formats.fits(len(st.resultColumns())) {
		return errorf(protocolViolation, "the format codes do not match the parameters or the columns")
	}
	size := 0
	for i, data := range m.Parameters {
		t := st.parameters[i]
		p.parameters[i].Type = t.SQLType()
		if data == nil {
			continue
		}
		text, err := decodeParameter(t, inputFormats.at(i), data, s.settings.timeZone)
		if err != nil {
			return errorf(invalidRepresentation, "the parameter $%d is not a valid %s: %.200v", i+1, t.Name, err)
		}
		size += len(text)
		if size > maxParametersSize {
			return errorf(programLimitExceeded, "the parameters exceed %d bytes as text", maxParametersSize)
		}
		p.parameters[i].Text = &text
	}
	if err := s.addPortal(m.DestinationPortal, p); err != nil {
		return err
	}
	s.conn.send(&pgproto3.BindComplete{})
	return nil
}

func (s *session) handleDescribe(m *pgproto3.Describe) error {
	if m.ObjectType == 'P' {
		p, err := s.findPortal(m.Name)
		if err == nil {
			s.conn.send(describeRows(p.statement.resultColumns(), p.formats))
		}
		return err
	}
	st, err := s.findStatement(m.Name)
	if err != nil {
		return err
	}
	description := new(pgproto3.ParameterDescription)
	for _, t := range st.parameters {
		description.ParameterOIDs = append(description.ParameterOIDs, t.OID)
	}
	s.conn.send(description)
	s.conn.send(describeRows(st.resultColumns(), nil))
	return nil
}

func (s *session) handleExecute(ctx context.Context, m *pgproto3.Execute) error {
	p, err := s.findPortal(m.Portal)
	if err != nil {
		return err
	}
	if m.MaxRows == 0 {
		return s.execute(ctx, p, allRows)
	}
	return s.execute(ctx, p, int64(m.MaxRows))
}

func (s *session) handleClose(m *pgproto3.Close) {
	if m.ObjectType == 'P' {
		s.closePortal(m.Name)
	} else {
		s.closeStatement(m.Name)
	}
	s.conn.send(&pgproto3.CloseComplete{})
}

func (s *session) findStatement(name string) (*statement, error) {
	if st := s.statements[name]; st != nil {
		return st, nil
	}
	return nil, errorf(invalidStatementName, "the prepared statement %q does not exist", name)
}

func (s *session) closeStatement(name string) {
	if st := s.statements[name]; st != nil {
		s.heldSize -= st.size
		delete(s.statements, name)
	}
}

func (s *session) closeStatements() {
	for name := range s.statements {
		s.closeStatement(name)
	}
}

func (s *session) addPortal(name string, p *portal) error {
	if name != "" && s.portals[name] != nil {
		return errorf(duplicateCursor, "the cursor %q already exists", name)
	}
	s.closePortal(name)
	// The unnamed portal is exempt, because the client needs it to end the transaction.
	if name != "" && len(s.portals) >= maxPortals {
		return errorf(programLimitExceeded, "the session already has %d open cursors", maxPortals).
			withHint("close a cursor, or end the transaction")
	}
	// A portal keeps its statement in memory even if the client closes the statement.
	p.size = len(name) + p.statement.memory()
	for _, parameter := range p.parameters {
		p.size += itemSize
		if parameter.Text != nil {
			p.size += len(*parameter.Text)
		}
	}
	if err := s.hold(p.size); err != nil {
		return err
	}
	s.portals[name] = p
	return nil
}

func (s *session) findPortal(name string) (*portal, error) {
	if p := s.portals[name]; p != nil {
		return p, nil
	}
	return nil, errorf(invalidCursorName, "the cursor %q does not exist", name).
		withHint("a cursor or portal lasts until the end of its transaction")
}

func (s *session) closePortal(name string) {
	if p := s.portals[name]; p != nil {
		p.close()
		s.heldSize -= p.size
		delete(s.portals, name)
	}
}

func (s *session) closePortals() {
	for name := range s.portals {
		s.closePortal(name)
	}
}

func (s *session) hold(size int) error {
	if s.heldSize+size > maxHeldSize {
		return errorf(programLimitExceeded, "the prepared statements and cursors exceed %d bytes", maxHeldSize).
			withHint("run DEALLOCATE ALL, or reduce the size of the driver's statement cache")
	}
	s.heldSize += size
	return nil
}

func (st *statement) memory() int {
	size := objectSize + len(st.script) + itemSize*len(st.parameters)
	for _, c := range st.columns {
		size += len(c.Name) + typeMemory(c.Type)
	}
	return size
}

func typeMemory(t *types.Type) int {
	if t == nil {
		return 0
	}
	size := itemSize + typeMemory(t.Key) + typeMemory(t.Elem)
	for _, field := range t.Fields {
		size += len(field.Name) + typeMemory(field.Type)
	}
	return size
}
