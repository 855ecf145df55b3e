package metadata

import (
	"encoding/json"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// A mark is a durable fact of the controller for which Apache Kafka has no record type, such as a decommission. It is
// stored as a config of markResource, with a JSON value. Apache Kafka keeps such a config in its snapshots and
// otherwise ignores it. The config APIs reject a negative broker ID, so a client can neither see nor change a mark.
var markResource = ConfigResource{Type: ResourceBroker, Name: "-1"}

// These are the names of the marks. A node ID follows each prefix.
const (
	stopAdmissionMark      = "moldau.stop.admission"
	restoreMark            = "moldau.restore"
	storeClaimMark         = "moldau.store.claim"
	ambiguousProducersMark = "moldau.ambiguous.producer.ids"
	decommissionMarks      = nodeMarks("moldau.decommission.")
	awaitShareMarks        = nodeMarks("moldau.balancer.awaits.share.")
	demotionMarks          = nodeMarks("moldau.demotion.")
	probationMarks         = nodeMarks("moldau.probation.")
)

// IsMark reports whether the record stores or deletes a mark, such as a decommission or the state of a restore.
func (r *ConfigRecord) IsMark() bool {
	return ConfigResource{r.ResourceType, r.ResourceName} == markResource
}

func markRecord(name string, value any) *ConfigRecord {
	text, _ := json.Marshal(value) // Encoding a mark fails only for a time after the year 9999.
	r := removeMarkRecord(name)
	r.Value = new(string(text))
	return r
}

func removeMarkRecord(name string) *ConfigRecord {
	return &ConfigRecord{ResourceType: markResource.Type, ResourceName: markResource.Name, Name: name}
}

// readMark decodes a mark into value, and reports whether the mark exists. If a later version changes the type of a
// field, that field keeps its value and the others are still decoded.
func (im *Image) readMark(name string, value any) bool {
	text, ok := im.Config(markResource)[name]
	if ok {
		_ = json.Unmarshal([]byte(text), value)
	}
	return ok
}

// Apache Kafka's controller exits if the name of a broker resource is not a number. A document therefore has its own
// resource only in memory. The config "0" of "-1:mirror:east" is encoded as the mark "moldau.document:0:mirror:east".
const documentResourcePrefix, documentMarkPrefix = "-1:", "moldau.document:"

// documentToMark returns the form in which a part of a document is encoded. It returns other records unchanged.
func documentToMark(r ConfigRecord) ConfigRecord {
	document, ok := strings.CutPrefix(r.ResourceName, documentResourcePrefix)
	if ok && r.ResourceType == ResourceBroker && !strings.Contains(r.Name, ":") {
		r.ResourceName = markResource.Name
		r.Name = documentMarkPrefix + r.Name + ":" + document
	}
	return r
}

// markToDocument is the inverse of documentToMark.
func markToDocument(r ConfigRecord) ConfigRecord {
	rest, hasPrefix := strings.CutPrefix(r.Name, documentMarkPrefix)
	if part, document, ok := strings.Cut(rest, ":"); ok && hasPrefix && r.IsMark() {
		r.ResourceName = documentResourcePrefix + document
		r.Name = part
	}
	return r
}

// nodeMarks is the common prefix of a kind of mark that each node can have.
type nodeMarks string

func (m nodeMarks) name(id kafka.NodeID) string { return string(m) + strconv.Itoa(int(id)) }

// has reports whether a node has the mark.
func (m nodeMarks) has(im *Image, id kafka.NodeID) bool {
	marks := im.Config(markResource)
	return len(marks) > 0 && marks[m.name(id)] != ""
}

// nodes returns the sorted IDs of the nodes that have the mark.
func (m nodeMarks) nodes(im *Image) []kafka.NodeID {
	var ids []kafka.NodeID
	for name := range im.Config(markResource) {
		if suffix, ok := strings.CutPrefix(name, string(m)); ok {
			if id, err := strconv.ParseInt(suffix, 10, 32); err == nil {
				ids = append(ids, kafka.NodeID(id))
			}
		}
	}
	sorts.Sort(ids)
	return ids
}
