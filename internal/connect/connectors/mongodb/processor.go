package mongodb

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	"moldau.dev/moldau/connect"
)

// newProcessors returns the steps of post.processor.chain.
func (w *topicWriter) newProcessors() (processors []func(*entry) error, errs error) {
	var names []string
	for _, class := range w.config.List("post.processor.chain") {
		names = append(names, simpleName(class))
	}
	if !slices.Contains(names, "DocumentIdAdder") {
		names = slices.Insert(names, 0, "DocumentIdAdder")
	}
	for _, name := range names {
		switch name {
		case "DocumentIdAdder":
			processors = append(processors, w.addID)
		case "NullFieldValueRemover":
			processors = append(processors, changing(false, func(document bson.D) bson.D {
				return filterFields(document, nil, func(_ []string, value any) bool { return value != nil })
			}))
		case "RenameByMapping":
			names := parsed(w.config, "field.renamer.mapping", parseRenames, &errs)
			if names.usesKey() {
				processors = append(processors, changing(true, func(d bson.D) bson.D { return names.apply("key", d) }))
			}
			processors = append(processors, changing(false, func(d bson.D) bson.D { return names.apply("value", d) }))
		default:
			side := sideOf(name)
			processors = append(
				processors,
				changing(side == "key", projection(name, w.config.List(side+".projection.list"))),
			)
		}
	}
	return processors, errs
}

// sideOf returns the part of a record that a projector or an ID strategy uses, as it appears in the names of settings.
func sideOf(class string) string {
	if strings.Contains(class, "Key") {
		return "key"
	}
	return "value"
}

// changing returns a step that changes the key or the value unless it is null.
func changing(isKey bool, change func(bson.D) bson.D) func(*entry) error {
	return func(e *entry) error {
		document, err := e.side(isKey)
		if *document != nil {
			*document = change(*document)
		}
		return err
	}
}

func (w *topicWriter) addID(e *entry) error {
	if e.value == nil || indexOf(e.value, idField) >= 0 && !w.config.Bool("document.id.strategy.overwrite.existing") {
		return nil
	}
	id, err := w.newID(e)
	e.value = set(e.value, idField, id)
	return err
}

// projection returns a function that keeps the listed fields if kind starts with Allow or White, and otherwise removes
// them. In a path, * stands for any name or for the end of a name, and ** for everything below.
func projection(kind string, list []string) func(bson.D) bson.D {
	kind = strings.ToLower(kind)
	isAllowList := strings.HasPrefix(kind, "allow") || strings.HasPrefix(kind, "white")
	var patterns [][]string
	for _, path := range list {
		patterns = append(patterns, strings.Split(path, "."))
	}
	return func(document bson.D) bson.D {
		return filterFields(document, nil, func(path []string, _ any) bool {
			return isAllowList == slices.ContainsFunc(patterns, func(pattern []string) bool {
				// An allow list also keeps the parents of its fields.
				return matchesStart(pattern, path) && (isAllowList || len(path) >= len(pattern))
			})
		})
	}
}

// matchesStart reports whether a path matches a pattern or the first elements of the pattern.
func matchesStart(pattern, path []string) bool {
	for i, name := range path {
		if i == len(pattern) {
			return len(pattern) == 1 && pattern[0] != "*" && strings.HasSuffix(pattern[0], "*")
		}
		if pattern[i] == "**" {
			return true
		}
		prefix, isWildcard := strings.CutSuffix(pattern[i], "*")
		if name != pattern[i] && (!isWildcard || !strings.HasPrefix(name, prefix)) {
			return false
		}
	}
	return true
}

// renames maps a path that starts with key or value to a new name.
type renames map[string]string

func parseRenames(text string) (renames, error) {
	documents, err := parseDocuments(text)
	r := renames{}
	for _, document := range documents {
		from, _ := get(document, "oldName").(string)
		r[from], _ = get(document, "newName").(string)
		if from == "" || r[from] == "" {
			return nil, errors.New("each element needs the strings oldName and newName")
		}
	}
	return r, err
}

func (r renames) usesKey() bool {
	for path := range r {
		if strings.HasPrefix(path, "key.") {
			return true
		}
	}
	return false
}

// apply moves renamed fields to the end, as the Java connector does. It drops a field whose new name exists.
func (r renames) apply(path string, document bson.D) bson.D {
	kept, renamed := bson.D{}, bson.D{}
	for _, e := range document {
		name := cmp.Or(r[path+"."+e.Key], e.Key)
		if nested, ok := e.Value.(bson.D); ok {
			e.Value = r.apply(path+"."+name, nested)
		}
		if name == e.Key {
			kept = append(kept, e)
		} else if indexOf(document, name) < 0 || r[path+"."+name] != "" {
			renamed = set(renamed, name, e.Value)
		}
	}
	return append(kept, renamed...)
}

// newIDStrategy returns the function for a simple class name in document.id.strategy.
func newIDStrategy(class string, config *connect.Config) (func(*entry) (any, error), error) {
	side := sideOf(class)
	var derive func(bson.D) (any, error)
	switch class {
	case "BsonOidStrategy":
		return func(*entry) (any, error) { return bson.NewObjectID(), nil }, nil
	case "UuidStrategy":
		isBinary := config.String("document.id.strategy.uuid.format") == "binary"
		return func(*entry) (any, error) { return newUUID(isBinary), nil }, nil
	case "KafkaMetaDataStrategy":
		return func(e *entry) (any, error) {
			return fmt.Sprintf("%s#%d#%d", e.record.Topic, e.record.Origin.Partition, e.record.Origin.Offset), nil
		}, nil
	case "FullKeyStrategy":
		derive = projectedID(projection("BlockList", nil))
	case "ProvidedInKeyStrategy", "ProvidedInValueStrategy":
		derive = providedID
	case "UuidProvidedInKeyStrategy", "UuidProvidedInValueStrategy":
		derive = providedUUID
	case "PartialKeyStrategy", "PartialValueStrategy":
		general := side + ".projection."
		own := "document.id.strategy.partial." + general
		kind := cmp.Or(config.String(own+"type"), config.String(general+"type"), "none")
		list := config.List(own + "list")
		if list == nil {
			list = config.List(general + "list")
		}
		if kind == "none" {
			return nil, connect.Invalidf(own+"type", "%s needs the value AllowList or BlockList", class)
		}
		derive = projectedID(projection(kind, list))
	}
	return func(e *entry) (any, error) {
		document, err := e.side(side == "key")
		if err != nil {
			return nil, err
		}
		return derive(*document)
	}, nil
}

func projectedID(project func(bson.D) bson.D) func(bson.D) (any, error) {
	return func(document bson.D) (any, error) { return project(document), nil }
}

func providedID(document bson.D) (any, error) {
	if id := get(document, idField); id != nil {
		return id, nil
	}
	return nil, errors.New("the record lacks the field _id that document.id.strategy needs")
}

const uuidSize = 16

func providedUUID(document bson.D) (any, error) {
	switch id := get(document, idField).(type) {
	case bson.Binary:
		if id.Subtype == bson.TypeBinaryUUID || id.Subtype == bson.TypeBinaryUUIDOld {
			return id, nil
		}
	case string:
		if data, err := hex.DecodeString(strings.ReplaceAll(id, "-", "")); err == nil && len(data) == uuidSize {
			return bson.Binary{Subtype: bson.TypeBinaryUUID, Data: data}, nil
		}
	}
	return nil, errors.New("the field _id is not the UUID that document.id.strategy needs")
}

// newUUID returns a UUID of version 4 (RFC 9562).
func newUUID(isBinary bool) any {
	b := make([]byte, uuidSize)
	rand.Read(b)
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	if isBinary {
		return bson.Binary{Subtype: bson.TypeBinaryUUID, Data: b}
	}
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
