package schema

import (
	"fmt"
	"slices"
	"strings"
)

// Tags lists the tags of a record or field. Tags are stored in the schema text, and data contract rules use them to
// select fields.
type Tags struct {
	Entity Entity   `json:"schemaEntity"`
	Tags   []string `json:"tags"`
}

// Entity identifies a record or field in a schema.
type Entity struct {
	// Path locates the entity, for example shop.Order.total in Avro, Order.total in Protobuf, and object.total in JSON
	// Schema.
	Path string `json:"entityPath"`
	// Type is "sr_record" or "sr_field".
	Type string `json:"entityType"`
}

const (
	recordEntity = "sr_record"
	fieldEntity  = "sr_field"
	tagsKey      = "confluent:tags"
	metaPrefix   = "(confluent."
)

// tagTarget is a record or field that can be tagged, together with the schema element that stores its tags. short is
// the path without the namespace. A request may use either form of the path.
type tagTarget struct {
	Entity
	short string
	tagged
}

type tagged interface {
	tags() []string
	setTags([]string)
}

// Tags returns the tags of all entities that have any.
func (s *Schema) Tags() (all []Tags) {
	for _, p := range s.model.tagTargets() {
		if tags := p.tags(); len(tags) > 0 {
			all = append(all, Tags{p.Entity, tags})
		}
	}
	return all
}

// Retag returns a copy of the schema with changed tags on its records and fields. It adds the tags listed in inherit
// and add, and removes those listed in remove. If the schema lacks a listed record or field, Retag ignores the entry
// for inherit, but returns an error for add and remove.
func (s *Schema) Retag(inherit, add, remove []Tags) (*Schema, error) {
	clone, err := Parse(s.source)
	if err != nil {
		return nil, err
	}
	targets := map[Entity]tagged{}
	for _, p := range clone.model.tagTargets() {
		targets[Entity{p.short, p.Type}], targets[p.Entity] = p.tagged, p.tagged
	}
	var b budget
	for i, t := range slices.Concat(inherit, add, remove) {
		switch p := targets[Entity{strings.TrimPrefix(t.Entity.Path, "."), strings.ToLower(t.Entity.Type)}]; {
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
	source.Text = clone.model.print(plain)
	return Parse(source)
}

func (n *node) tags() []string { return n.get(tagsKey).strings() }

func (n *node) setTags(tags []string) { n.setTexts(tagsKey, tags) }

func (n *node) setTexts(key string, texts []string) {
	n.set(key, newTexts(texts))
	if len(texts) == 0 {
		n.remove(key)
	}
}

func (s *avroSchema) tagTargets() (all []tagTarget) {
	for _, t := range s.namedTypes {
		if t.Kind != "record" || t.imported {
			continue
		}
		all = append(all, tagTarget{Entity{t.FullName(), recordEntity}, t.simple, t.definition})
		for _, f := range t.Fields {
			all = append(all, tagTarget{
				Entity{t.FullName() + "." + f.Name, fieldEntity},
				t.simple + "." + f.Name,
				f.definition,
			})
		}
	}
	return all
}

func (s *jsonSchema) tagTargets() (all []tagTarget) {
	var walk func(n *node, path string)
	add := func(n *node, path, typ string) {
		if n.is(object) {
			all = append(all, tagTarget{Entity{path, typ}, path, n})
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

func (s *protoSchema) tagTargets() (all []tagTarget) {
	var walk func(parent *element, scope string)
	walk = func(parent *element, scope string) {
		for _, e := range parent.children {
			switch path := qualify(scope, e.name); e.keyword {
			case "message":
				all = append(all, tagTarget{Entity{path, recordEntity}, path, e})
				walk(e, path)
			case "oneof":
				walk(e, scope)
			case "field":
				all = append(all, tagTarget{Entity{path, fieldEntity}, path, e})
			}
		}
	}
	walk(s.file, "")
	return all
}

// metaOption returns the name of the Protobuf option that stores the tags of the element.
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
			meta.setRepeated(o.name[1], o.value)
		default:
			for _, member := range o.value.items {
				meta.setRepeated(member.key, member)
			}
		}
		return true
	})
	meta.setTexts("tags", tags)
	if len(meta.items) > 0 {
		e.options = append(e.options, option{[]string{e.metaOption()}, meta})
	}
}
