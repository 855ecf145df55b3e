package restapi

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/syntax"
)

// maxRequestBytes limits a script together with its session.
const maxRequestBytes = 1 << 20

// maxStatements limits the statements of a request, each of which needs memory beyond its text.
const maxStatements = 10_000

// requestBody has the fields of ksqlDB's KsqlRequest and QueryStreamArgs. It lacks commandSequenceNumber, because the
// engine looks for new definitions by itself.
type requestBody struct {
	KSQL              string  `json:"ksql"`
	SQL               string  `json:"sql"`
	StreamsProperties textMap `json:"streamsProperties"`
	Properties        textMap `json:"properties"`
	Variables         textMap `json:"sessionVariables"`
}

// textMap is a JSON object whose numbers and booleans are converted to text. Members with the value null are left out.
type textMap map[string]string

func (m *textMap) UnmarshalJSON(data []byte) error {
	var members map[string]json.RawMessage
	err := json.Unmarshal(data, &members)
	*m = textMap{}
	for name, value := range members {
		if text := string(value); text != "null" {
			_ = json.Unmarshal(value, &text) // A value that is not a string stays as it is written.
			(*m)[name] = text
		}
	}
	return err
}

// script is a list of statements, with the session in which the next one runs.
type script struct {
	statements []syntax.Piece
	session    api.Request
}

func readJSON(body io.Reader, v any) error {
	data, err := io.ReadAll(io.LimitReader(body, maxRequestBytes+1))
	if err != nil {
		return err
	}
	if len(data) > maxRequestBytes {
		return errorf(codeTooLarge, "The request is larger than 1 MiB. Send fewer statements at a time.")
	}
	if err := json.Unmarshal(data, v); err != nil {
		return errorf(codeBadRequest, "The request is not the expected JSON object: %v", err)
	}
	return nil
}

func (s *server) readScript(r *http.Request, from io.Reader) (*script, error) {
	var body requestBody
	if err := readJSON(from, &body); err != nil {
		return nil, err
	}
	if len(body.Properties) == 0 {
		body.Properties = body.StreamsProperties
	}
	statements := syntax.SplitN(cmp.Or(body.SQL, body.KSQL), maxStatements+1)
	if len(statements) > maxStatements {
		return nil, errorf(codeTooLarge, "The request has more than %d statements. Send fewer at a time.",
			maxStatements)
	}
	return &script{
		statements: statements,
		session: api.Request{
			User: s.User(r), Properties: body.Properties, Variables: body.Variables, IsReadOnly: s.IsReadOnly,
		},
	}, nil
}

func (s *script) request(statement syntax.Piece) api.Request {
	request := s.session
	request.Statement = statement.Text
	return request
}

// apply makes the result of SET or DEFINE count for the following statements.
func (s *script) apply(result *api.Result) {
	if result != nil && result.Session != nil {
		s.session.Properties, s.session.Variables = result.Session.Properties, result.Session.Variables
	}
}

// startsWith reports whether the first word of a valid statement is the keyword.
func startsWith(statement syntax.Piece, keyword string) bool {
	return strings.EqualFold(statement.Text[:min(len(keyword), len(statement.Text))], keyword)
}

// These are the media types of responses.
const (
	typeJSON      = "application/json"
	typeV1        = "application/vnd.ksql.v1+json"
	typeDelimited = "application/vnd.ksqlapi.delimited.v1"
)

// negotiate returns the first type in the Accept header that is offered. The first offer is the default.
//
// Differs from ksqlDB: query results are not available as application/vnd.ksql.v1+protobuf, which wraps Protobuf
// messages in JSON. Use one of the JSON formats.
func negotiate(r *http.Request, offers ...string) (string, error) {
	accepted := strings.Join(r.Header.Values("Accept"), ",")
	for item := range strings.SplitSeq(accepted, ",") {
		name, _, _ := strings.Cut(item, ";")
		name = strings.TrimSpace(name)
		if slices.Contains(offers, name) {
			return name, nil
		}
	}
	if accepted == "" || strings.Contains(accepted, "/*") {
		return offers[0], nil
	}
	return "", errorf(codeNotAcceptable, "Set the header Accept to one of these types: %s.", strings.Join(offers, ", "))
}
