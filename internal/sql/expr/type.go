package expr

import (
	"sync"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// These limits stop types that double by sharing, through lambdas or through named types.
const (
	maxTypeDepth = 100
	maxTypeParts = 10_000
	// maxTypeNames limits the total size of the names of all fields, which the text of a type repeats.
	maxTypeNames = 1 << 20
)

var simpleTypes = sync.OnceValue(func() map[string]*types.Type {
	return map[string]*types.Type{
		"BOOLEAN": types.Boolean, "BOOL": types.Boolean,
		"INTEGER": types.Integer, "INT": types.Integer, "INT4": types.Integer,
		"BIGINT": types.Bigint, "INT8": types.Bigint,
		"DOUBLE": types.Double, "DOUBLE PRECISION": types.Double, "FLOAT8": types.Double,
		"STRING": types.String, "VARCHAR": types.String, "TEXT": types.String, "CHARACTER VARYING": types.String,
		"BYTES": types.Bytes, "BYTEA": types.Bytes,
		"DATE": types.Date, "TIME": types.Time, "TIMESTAMP": types.Timestamp,
	}
})

// ResolveType returns the type that t names. named returns a type of CREATE TYPE or nil, and may itself be nil.
func ResolveType(t *syntax.Type, named func(name string) *types.Type) (*types.Type, error) {
	resolved, err := typeResolver(named).resolve(t)
	if err == nil {
		err = CheckTypeSize(resolved)
	}
	if err != nil {
		return nil, locate(t, err)
	}
	return resolved, nil
}

type typeResolver func(name string) *types.Type

func (named typeResolver) resolve(t *syntax.Type) (*types.Type, error) {
	switch {
	case t.Elem != nil:
		elem, err := named.resolve(t.Elem)
		if err != nil || t.Key == nil {
			return types.Array(elem), err
		}
		key, err := named.resolve(t.Key)
		return types.Map(key, elem), err
	case t.Name == "STRUCT":
		fields := make([]types.Field, len(t.Fields))
		for i, f := range t.Fields {
			resolved, err := named.resolve(f.Type)
			if err != nil {
				return nil, err
			}
			fields[i] = types.Field{Name: f.Name, Type: resolved}
		}
		return structType(fields)
	case t.Name == "DECIMAL", t.Name == "NUMERIC":
		if len(t.Params) != 2 {
			return nil, syntax.Errorf(t, "DECIMAL needs a precision and a scale").WithHint("write it as DECIMAL(12, 2)")
		}
		return function.DecimalType(t.Params[0], t.Params[1])
	case simpleTypes()[t.Name] != nil:
		return simpleTypes()[t.Name], nil
	case named != nil && named(t.Name) != nil:
		return named(t.Name), nil
	case t.Name == "INTERVAL":
		return nil, syntax.Errorf(t, "INTERVAL exists only over the PostgreSQL protocol").
			WithHint("use TIMESTAMPADD or TIMESTAMPSUB, as in TIMESTAMPSUB(HOURS, 1, NOW())")
	}
	return nil, syntax.Errorf(t, "type %s does not exist", t.Name).
		WithHint("use a type such as STRING, BIGINT, DOUBLE or ARRAY<STRING>, or one that SHOW TYPES lists").
		Suggest(t.Name, append(sorts.SortedKeys(simpleTypes()), "DECIMAL"))
}

func structType(fields []types.Field) (*types.Type, error) {
	seen := map[string]bool{}
	for _, f := range fields {
		if seen[f.Name] {
			return nil, invalid("the STRUCT has two fields named %s", f.Name)
		}
		seen[f.Name] = true
	}
	return types.Struct(fields...), nil
}

// CheckTypeSize returns an error that matches types.ErrLimit if a type has too many levels or fields.
func CheckTypeSize(t *types.Type) error {
	if new(typeSize).exceeds(t, 0) {
		return types.ErrLimit.Errorf("the type is too large").
			WithHint("use at most %d levels and %d fields", maxTypeDepth, maxTypeParts)
	}
	return nil
}

type typeSize struct{ parts, names int }

// exceeds adds a type, and stops as soon as a limit is exceeded.
func (s *typeSize) exceeds(t *types.Type, depth int) bool {
	if t == nil {
		return false
	}
	s.parts++
	if s.parts > maxTypeParts || s.names > maxTypeNames || depth > maxTypeDepth {
		return true
	}
	for _, f := range t.Fields {
		s.names += len(f.Name)
		if s.exceeds(f.Type, depth+1) {
			return true
		}
	}
	return s.exceeds(t.Key, depth+1) || s.exceeds(t.Elem, depth+1)
}
