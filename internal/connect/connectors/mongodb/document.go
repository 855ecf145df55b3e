package mongodb

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/values"
)

const idField = "_id"

// doc returns a document with one field.
func doc(name string, value any) bson.D { return bson.D{{Key: name, Value: value}} }

func indexOf(document bson.D, name string) int {
	return slices.IndexFunc(document, func(e bson.E) bool { return e.Key == name })
}

// get returns the value of a field, or nil if it is null or missing.
func get(document bson.D, name string) any {
	if i := indexOf(document, name); i >= 0 {
		return document[i].Value
	}
	return nil
}

// getPath is like get, but dots in the path select nested fields.
func getPath(document bson.D, path string) any {
	first, rest, _ := strings.Cut(path, ".")
	if nested, ok := get(document, first).(bson.D); ok && rest != "" && indexOf(document, path) < 0 {
		return getPath(nested, rest)
	}
	return get(document, path)
}

// set replaces the value of a field, or appends the field.
func set(document bson.D, name string, value any) bson.D {
	if i := indexOf(document, name); i >= 0 {
		document[i].Value = value
		return document
	}
	return append(document, bson.E{Key: name, Value: value})
}

func without(document bson.D, name string) bson.D {
	return slices.DeleteFunc(slices.Clone(document), func(e bson.E) bool { return e.Key == name })
}

// filterFields returns a copy of a document with the fields that keep accepts. It also filters nested documents and the
// documents in arrays. A path lists the names of a field's parents, and its own name.
func filterFields(document bson.D, path []string, keep func(path []string, value any) bool) bson.D {
	filtered := bson.D{}
	for _, e := range document {
		fieldPath := append(slices.Clip(path), e.Key)
		if !keep(fieldPath, e.Value) {
			continue
		}
		switch value := e.Value.(type) {
		case bson.D:
			e.Value = filterFields(value, fieldPath, keep)
		case bson.A:
			array := slices.Clone(value)
			for i, element := range array {
				if nested, ok := element.(bson.D); ok {
					array[i] = filterFields(nested, fieldPath, keep)
				}
			}
			e.Value = array
		}
		filtered = append(filtered, e)
	}
	return filtered
}

// toDocument converts a key or a value. A string holds JSON, and bytes hold BSON. Null becomes nil.
func toDocument(data connect.Data) (document bson.D, _ error) {
	switch value := data.Value.(type) {
	case nil:
		return nil, nil
	case string:
		return parseDocument(value)
	case []byte:
		if err := bson.Unmarshal(value, &document); err != nil {
			return nil, errors.New("the bytes are not a BSON document")
		}
		return document, nil
	}
	converted, err := toBSON(data)
	document, ok := converted.(bson.D)
	if err == nil && !ok {
		err = fmt.Errorf("a value of the type %s is not a document", connect.TypeOf(data.Value))
	}
	return document, err
}

func toBSON(data connect.Data) (_ any, err error) {
	if t, ok := data.Time(); ok {
		return bson.NewDateTimeFromTime(t), nil
	}
	if decimal, ok := values.DecimalOf(data); ok {
		converted, ok := bson.ParseDecimal128FromBigInt(decimal.Unscaled, -decimal.Scale)
		if !ok {
			return nil, errors.New("a decimal has more than the 34 digits that MongoDB can store")
		}
		return converted, nil
	}
	_, elem := values.Children(data.Schema)
	switch value := data.Value.(type) {
	case *connect.Struct:
		document := make(bson.D, len(value.Values))
		for i := 0; i < len(document) && err == nil; i++ {
			document[i].Key = value.Schema.Fields[i].Name
			document[i].Value, err = toBSON(values.Field(value, i, false))
		}
		return document, err
	case []any:
		array := make(bson.A, len(value))
		for i := 0; i < len(array) && err == nil; i++ {
			array[i], err = toBSON(connect.Data{Schema: elem, Value: value[i]})
		}
		return array, err
	case map[string]any, []connect.MapEntry:
		return mapToBSON(value, elem)
	}
	return data.Value, nil
}

// mapToBSON uses Java's order of entries, because two IDs are equal only if their fields have the same order.
func mapToBSON(value any, elem *connect.Schema) (bson.D, error) {
	document := bson.D{}
	for _, entry := range values.Entries(value) {
		name, ok := entry.Key.(string)
		if !ok {
			return nil, errors.New("the keys of a map must be strings")
		}
		converted, err := toBSON(connect.Data{Schema: elem, Value: entry.Value})
		if err != nil {
			return nil, err
		}
		document = append(document, bson.E{Key: name, Value: converted})
	}
	return document, nil
}
