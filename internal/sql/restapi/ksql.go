package restapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/syntax"
)

// maxEntityBytes is the size of the results after which /ksql executes no further statement.
const maxEntityBytes = 4 << 20

// serveKSQL executes a script without queries, and responds with a list of ksqlDB's entities.
//
// Differs from ksqlDB: /ksql checks and executes one statement at a time. If a statement fails, the earlier ones have
// taken effect, and the error lists their results. ksqlDB first checks the whole script against a copy of its catalog.
func (s *server) serveKSQL(w *response, r *http.Request) error {
	script, err := s.readScript(r, r.Body)
	if err != nil {
		return err
	}
	entities, size := []json.RawMessage{}, 0
	for _, statement := range script.statements {
		if size > maxEntityBytes {
			err := errorf(codeBadRequest, "The results are too large. Send the remaining statements in a new request.")
			return &statementError{err, statement, entities}
		}
		encoded, err := s.executeForEntity(r.Context(), script, statement)
		if err != nil {
			return &statementError{err, statement, entities}
		}
		if encoded != nil {
			entities, size = append(entities, encoded), size+len(encoded)
		}
	}
	return w.reply(http.StatusOK, entities)
}

// executeForEntity executes a statement, and returns the JSON of its entity, or nil if it has none.
func (s *server) executeForEntity(ctx context.Context, script *script, statement syntax.Piece) ([]byte, error) {
	ctx, releaseResult := context.WithCancel(ctx)
	defer releaseResult()
	var warnings warningOutput
	request := script.request(statement)
	result, err := s.Engine.Execute(ctx, request, &warnings)
	if err != nil {
		return nil, err
	}
	script.apply(result)
	e := s.entity(request, result)
	if e == nil {
		return nil, nil
	}
	e["statementText"] = statement.Text
	e["warnings"] = convert(warnings, func(message string) object { return object{"message": message} })
	return marshal(e), nil
}

// warningOutput is an api.Output that collects warnings and rejects queries.
type warningOutput []string

func (*warningOutput) Header(api.Header) error {
	return errorf(codeWrongEndpoint, "/ksql does not run SELECT and PRINT. Send them to /query-stream or /query.")
}

func (*warningOutput) Rows([]api.Row) error { return nil }

func (o *warningOutput) Warning(message string) error {
	*o = append(*o, message)
	return nil
}

// entity returns ksqlDB's form of a result, or nil if ksqlDB has none for the statement.
func (s *server) entity(request api.Request, r *api.Result) object {
	switch c := r.Command; {
	case c.Verb == "":
		return nil
	case strings.Contains(c.Object, "CONNECTOR"):
		return connectorEntity(r)
	case c.Verb == "SHOW":
		return listEntity(request, r)
	case c.Verb == "DESCRIBE" && c.Object == "FUNCTION":
		return functionDescription(c.Name)
	case c.Verb == "DESCRIBE" && c.Object == "":
		return object{"@type": "sourceDescription", "sourceDescription": sourceDescriptions(r)[0]}
	case c.Verb == "DESCRIBE":
		return object{"@type": "source_descriptions", "sourceDescriptions": sourceDescriptions(r)}
	case c.Verb == "EXPLAIN":
		return object{"@type": "queryDescription", "queryDescription": queryDescription(r.Queries[0])}
	case c.Verb == "ASSERT" && c.Object == "TOPIC":
		return object{"@type": "assert_topic", "topicName": c.Name, "exists": !c.IsNegated}
	case c.Verb == "ASSERT":
		return object{"@type": "assert_schema", "subject": orNull(c.Name), "id": c.SchemaID, "exists": !c.IsNegated}
	}
	id := commandID(r.Command)
	status := object{"status": "SUCCESS", "message": r.Message, "queryId": orNull(r.QueryID)}
	if len(id)+len(r.Message) <= maxCommandBytes {
		s.commands.Add(ownedID{request.User.Principal, id}, status)
	}
	return object{
		"@type": "currentStatus", "commandId": id, "commandStatus": status, "commandSequenceNumber": r.Sequence,
	}
}

func commandID(c api.Command) string {
	verb := strings.ToLower(c.Verb)
	switch {
	case c.Object == "":
		return verb + "/" + c.Name + "/execute"
	case c.Verb == "INSERT":
		verb = "create"
	}
	return fmt.Sprintf("%s/`%s`/%s", strings.ToLower(c.Object), c.Name, verb)
}

func listEntity(request api.Request, r *api.Result) object {
	switch c := r.Command; c.Object {
	case "STREAMS", "TABLES":
		if c.IsExtended {
			return object{"@type": "source_descriptions", "sourceDescriptions": sourceDescriptions(r)}
		}
		kind := strings.ToLower(c.Object)
		return object{"@type": kind, kind: convert(r.Sources, sourceInfo)}
	case "QUERIES":
		if c.IsExtended {
			return object{"@type": "query_descriptions", "queryDescriptions": convert(r.Queries, queryDescription)}
		}
		return object{"@type": "queries", "queries": convert(r.Queries, runningQuery)}
	case "TOPICS", "ALL TOPICS":
		return topicList(r)
	case "PROPERTIES":
		return propertyList(r.Properties)
	case "FUNCTIONS":
		return functionList()
	case "DEFINITIONS":
		return object{"@type": "definitions", "columns": r.Table.Columns, "rows": r.Table.Rows}
	case "TYPES":
		named := object{}
		for _, t := range r.Types {
			named[t.Name] = schemaInfo(t.Type)
		}
		return object{"@type": "type_list", "types": named}
	}
	variables := convert(sorts.SortedKeys(request.Variables), func(name string) object {
		return object{"name": name, "value": request.Variables[name]}
	})
	return object{"@type": "variables", "variables": variables}
}
