package manifest

// This file keeps a plan from changing what a mirror has copied.
//
// The protection from pruning lasts until the mirror is deleted. If it ended with a failover, the next automatic run of
// a standby's file would delete the topics and ACLs that the applications have just begun to use.

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// mirroredTopic describes a topic of a mirror. It is the zero value for any other topic.
type mirroredTopic struct {
	mirror     string
	isReadOnly bool
}

// mayConflictWithMirrors reports whether the plan for a manifest depends on the cluster's mirrors.
func (m *Manifest) mayConflictWithMirrors(opts Options) bool {
	return m.Mirrors != nil || len(opts.Prune)+len(m.Topics)+len(m.Schemas)+len(m.Connectors)+len(m.SQL) > 0
}

// storageOf returns the mirrored topic in which a service stores the resources of a section.
func (s *state) storageOf(section Kind) mirroredTopic {
	switch section {
	case Schemas:
		return s.mirrored[kafka.SchemasTopic]
	case Connectors:
		return s.mirrored[kafka.ConnectConfigTopic]
	case SQL:
		for _, name := range sorts.SortedKeys(s.mirrored) {
			if strings.HasPrefix(name, kafka.SQLPrefix) && strings.HasSuffix(name, "-definitions") {
				return s.mirrored[name]
			}
		}
	}
	return mirroredTopic{}
}

// skipsSection reports whether a section cannot be applied because a mirror copies its resources. It warns about that,
// and about a section that is applied but not pruned.
func (d *differ) skipsSection(section Kind) bool {
	storage := d.have.storageOf(section)
	switch {
	case storage.isReadOnly:
		d.warnf("the section %s is not applied, because mirror %s copies these resources", section, storage.mirror)
	case storage.mirror != "" && slices.Contains(d.opts.Prune, section):
		d.warnf("the section %s is not pruned until mirror %s is deleted", section, storage.mirror)
	}
	return storage.isReadOnly
}

// checkNewMirror records a problem if the manifest declares resources that a new mirror would copy. The service would
// write them to its topic, and a mirror cannot take over a topic that has records.
func (d *differ) checkNewMirror(m Mirror) {
	if len(d.want.Schemas) > 0 && !m.SkipSchemas {
		d.addf(m.at, "the new mirror %s cannot copy schemas, because the file declares schemas too", m.Name)
		d.hint("set skipSchemas: true, or remove the section schemas")
	}
	if len(d.want.Connectors)+len(d.want.SQL) > 0 && !m.SkipDefinitions {
		d.addf(m.at, "the new mirror %s cannot copy connectors and SQL, because the file declares some too", m.Name)
		d.hint("set skipDefinitions: true, or remove the sections connectors and sql")
	}
}

// followSource returns the declaration of a topic with the existing values in place of those that a mirror copies. It
// warns about declared values that differ.
func (d *differ) followSource(t Topic, have *topicState) Topic {
	mirrored := d.have.mirrored[t.Name]
	if mirrored.mirror == "" {
		return t
	}
	var ignored []string
	if mirrored.isReadOnly && t.Partitions > 0 && t.Partitions != have.Partitions {
		ignored = append(ignored, "partitions")
		t.Partitions = 0
	}
	settings := Settings{}
	for key, value := range have.settings.values {
		if mirrortag.IsMirroredConfig(key) {
			settings[key] = Value{Text: value}
		}
	}
	for _, key := range sorts.SortedKeys(t.Settings) {
		if !mirrored.isReadOnly || !mirrortag.IsMirroredConfig(key) {
			settings[key] = t.Settings[key]
		} else if settings[key].Text != t.Settings[key].Text {
			ignored = append(ignored, key)
		}
	}
	if len(ignored) > 0 {
		d.warnf("topic %s keeps these values, because mirror %s copies them: %s",
			t.Name, mirrored.mirror, strings.Join(ignored, ", "))
	}
	t.Settings = settings
	return t
}

// aclMirror returns the name of a mirror that may have copied an ACL, or "" if there is none. Clients cannot tell a
// copied ACL from a local one of the same resource type.
func (s *state) aclMirror(b acl.Binding) string {
	switch b.Type {
	case kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId:
		for _, name := range sorts.SortedKeys(s.mirrors) {
			if s.mirrors[name].Spec.ACLs {
				return name
			}
		}
	}
	return ""
}
