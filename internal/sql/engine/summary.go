package engine

import (
	"cmp"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/syntax"
)

// commandOf returns the value of api.Result.Command for a statement.
func commandOf(statement syntax.Statement) api.Command {
	switch s := statement.(type) {
	case *syntax.CreateSource:
		return api.Command{Verb: "CREATE", Object: string(s.Kind), Name: s.Name.Name}
	case *syntax.CreateAs:
		return api.Command{Verb: "CREATE", Object: string(s.Kind), Name: s.Name.Name}
	case *syntax.CreateType:
		return api.Command{Verb: "CREATE", Object: "TYPE", Name: s.Name.Name}
	case *syntax.CreateConnector:
		return api.Command{Verb: "CREATE", Object: "CONNECTOR", Name: s.Name.Name}
	case *syntax.InsertSelect:
		return api.Command{Verb: "INSERT", Object: "STREAM", Name: s.Target.Name}
	case *syntax.AlterSource:
		return api.Command{Verb: "ALTER", Object: string(s.Kind), Name: s.Name.Name}
	case *syntax.DropSource:
		return api.Command{Verb: "DROP", Object: string(s.Kind), Name: s.Name.Name}
	case *syntax.DropType:
		return api.Command{Verb: "DROP", Object: "TYPE", Name: s.Name.Name}
	case *syntax.DropConnector:
		return api.Command{Verb: "DROP", Object: "CONNECTOR", Name: s.Name.Name}
	case *syntax.ControlQuery:
		return api.Command{Verb: string(s.Action), Name: cmp.Or(s.QueryID.Name, "ALL")}
	case *syntax.AlterQueryOwner:
		return api.Command{Verb: "ALTER", Object: "QUERY", Name: s.QueryID.Name}
	case *syntax.Show:
		return api.Command{Verb: "SHOW", Object: string(s.Kind), IsExtended: s.Extended}
	case *syntax.Describe:
		return api.Command{Verb: "DESCRIBE", Object: string(s.Kind), Name: s.Name.Name, IsExtended: s.Extended}
	case *syntax.Explain:
		return api.Command{Verb: "EXPLAIN"}
	case *syntax.AssertTopic:
		return api.Command{Verb: "ASSERT", Object: "TOPIC", Name: s.Topic.Name, IsNegated: s.NotExists}
	case *syntax.AssertSchema:
		return api.Command{Verb: "ASSERT", Object: "SCHEMA", Name: s.Subject, IsNegated: s.NotExists, SchemaID: s.ID}
	}
	return api.Command{}
}
