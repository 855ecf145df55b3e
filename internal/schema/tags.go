package schema

import (
	"fmt"
	"slices"
	"strings"
)

// Tags are words on a record or field, written into the schema, by which clients' rules find it.
type Tags struct {
	Entity Entity   `json:"schemaEntity"`
	Tags   []string `json:"tags"`
}

// Entity is a record or field.
type Entity struct {
	// Path is like shop.Order.total in Avro, Order.total in Protobuf, object.total in JSON Schema.
	Path string `json:"entityPath"`
	// Type is sr_record or sr_field.
	Type string `json:"entityType"`
}

const (
	recordEntity = "sr_record"
	fieldEntity  = "sr_field"
	tagsKey      = "confluent:tags"
	metaPrefix   = "(confluent."
)

// place is an entity, which may also go by a short path, and what holds its tags.
type place struct {
	Entity
	short string
	tagged
}

type tagged interface {
	tags() []string
	setTags([]string)
}

// Tags lists the entities that have tags.
func (s *Schema) Tags() (all []Tags) {
	for _, p := range s.model.places() {
		if tags := p.tags(); len(tags) > 0 {
			all = append(all, Tags{p.Entity, tags})
		}
	}
	return all
}

// Retag returns a schema that has the tags of inherit where it has such entities, and those of add,
// but not those of remove. It is an error if it lacks an entity of the last two.
func (s *Schema) Retag(inherit, add, remove []Tags) (*Schema, error) {
	own, err := Parse(s.source)
	if err != nil {
		return nil, err
	}
	places := map[Entity]tagged{}
	for _, p := range own.model.places() {
		places[Entity{p.short, p.Type}], places[p.Entity] = p.tagged, p.tagged
	}
	var b budget
	for i, t := range slices.Concat(inherit, add, remove) {
		switch p := places[Entity{strings.TrimPrefix(t.Entity.Path, "."), strings.ToLower(t.Entity.Type)}]; {
		case p == nil && i < len(inherit):
		case p == nil:
			return nil, fmt.Errorf("the schema has no %.20s at %.200q to tag", t.Entity.Type, t.Entity.Path)
		case !b.spend(len(p.tags())):
			return nil, fmt.Errorf("%w: it has too many tags", ErrTooLarge)
		case i < len(inherit)+len(add):
			p.setTags(distinct(append(p.tags(), t.Tags...)))
		default:
			p.setTags(b.missing(t.Tags, p.tags()))
		}
	}
	source := s.source
	source.Text = own.model.print(plain)
	return Parse(source)
}

func (n *node) tags() []string { return n.get(tagsKey).strings() }

func (n *node) setTags(tags []string) { n.setTexts(tagsKey, tags) }

func (n *node) setTexts(key string, texts []string) {
	if n.set(key, newTexts(texts)); len(texts) == 0 {
		n.remove(key)
	}
}

func (s *avroSchema) places() (all []place) {
	for _, t := range s.named {
		if t.kind != "record" || t.imported {
			continue
		}
		all = append(all, place{Entity{t.full(), recordEntity}, t.simple, t.definition})
		for _, f := range t.fields {
			all = append(all, place{Entity{t.full() + "." + f.name, fieldEntity}, t.simple + "." + f.name, f.definition})
		}
	}
	return all
}

func (s *jsonSchema) places() (all []place) {
	var walk func(n *node, path string)
	add := func(n *node, path, typ string) {
		if n.is(object) {
			all = append(all, place{Entity{path, typ}, path, n})
		}
	}
	walk = func(n *node, path string) {
		if !n.is(object) || len(path) > maxName {
			return
		}
		if n.get("properties") != nil {
			add(n, path+"object", recordEntity)
		}
		for _, property := range n.get("properties").all() {
			add(property, path+"object."+property.key, fieldEntity)
			walk(property, path+"object."+property.key+".")
		}
		walk(n.get("items"), path+"array.")
		for _, k := range []string{"allOf", "anyOf", "oneOf", "definitions", "$defs"} {
			for _, part := range n.get(k).all() {
				walk(part, path+strings.ToLower(k)+"."+part.key+".")
			}
		}
	}
	walk(s.root, "")
	return all
}

func (s *protoSchema) places() (all []place) {
	var walk func(parent *element, scope string)
	walk = func(parent *element, scope string) {
		for _, e := range parent.children {
			switch path := qualify(scope, e.name); e.keyword {
			case "message":
				all = append(all, place{Entity{path, recordEntity}, path, e})
				walk(e, path)
			case "oneof":
				walk(e, scope)
			case "field":
				all = append(all, place{Entity{path, fieldEntity}, path, e})
			}
		}
	}
	walk(s.file, "")
	return all
}

// metaOption is the name of the option that has an element's tags.
func (e *element) metaOption() string { return metaPrefix + e.keyword + "_meta)" }

func (e *element) tags() (tags []string) {
	for _, o := range e.options {
		switch strings.Join(o.name, ".") {
		case e.metaOption():
			tags = append(tags, o.value.get("tags").strings()...)
		case e.metaOption() + ".tags":
			tags = append(tags, o.value.strings()...)
		}
	}
	return tags
}

func (e *element) setTags(tags []string) {
	meta := &node{kind: object}
	e.options = slices.DeleteFunc(e.options, func(o option) bool {
		switch {
		case o.name[0] != e.metaOption() || len(o.name) > 2:
			return false
		case len(o.name) == 2:
			meta.repeat(o.name[1], o.value)
		default:
			for _, member := range o.value.items {
				meta.repeat(member.key, member)
			}
		}
		return true
	})
	if meta.setTexts("tags", tags); len(meta.items) > 0 {
		e.options = append(e.options, option{[]string{e.metaOption()}, meta})
	}
}
