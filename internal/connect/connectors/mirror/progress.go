package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
)

// maxEpochs limits the leader epochs that the offset of a partition remembers.
const maxEpochs = 16

// progress says how far a partition has been copied. It is stored as the connector's offset. MirrorMaker 2 stores and
// reads only the field next, and a user who sets an offset does the same. All other fields may therefore be unknown.
type progress struct {
	// next is the offset in the source at which the mirror continues.
	next    int64
	topicID string
	// epochs holds the latest leader epochs of the copied records in ascending order, each with the offset after the
	// last of these records. It includes epochs that the source has lost, because another restore can bring them back.
	epochs []epochEnd
	// epoch is the leader epoch of the record before next. It is meaningless if epochs is empty.
	epoch int32
	// copied is a position that the copy is known to have reached. It is about a second behind next.
	copied mark
	// written is the offset in the copy at which the records before next end, or 0. Its leader epoch is unknown.
	written int64
	// missed counts the offsets that the source has deleted before they were copied.
	missed int64
	// isRedirected is true if a transform has sent records elsewhere, so that an empty copy proves nothing.
	isRedirected bool
	// stopped is the reason why the partition is not copied until an operator acts, or empty.
	stopped string
}

// These are the values of progress.stopped.
const (
	sourceRecreated = "the source topic was created again, and may hold the records of the copy"
	sourceUnknown   = "the source has lost records, and the mirror cannot tell from which offset on"
	copyReplaced    = "the copy was created again, and has records that the mirror has not written"
	copyTruncated   = "the copy has lost records, for example in an unclean election or a restore"
	copyNotEmpty    = "the copy has records, and the mirror has no offset that says which"
	hasOwnSchemas   = "the target has schemas of its own, whose IDs would collide with the copied ones"
)

// advance moves next past a record or a marker, and reports whether the mirror sees it for the first time. A record
// after next is known if the source has lost it, and a second restore or election has brought it back.
func (p *progress) advance(offset int64, epoch int32) (isNew bool) {
	isNew, p.next = offset >= p.next, offset+1 // See firstFetch for a record before next.
	if epoch == noEpoch {
		return isNew
	}
	p.epoch = epoch
	for i, e := range slices.Backward(p.epochs) {
		if e.Epoch == epoch {
			p.epochs[i].End = max(e.End, p.next)
			return offset >= e.End
		}
	}
	p.epochs = append(p.epochs[max(len(p.epochs)+1-maxEpochs, 0):], epochEnd{epoch, p.next})
	sorts.SortFunc(p.epochs, func(a, b epochEnd) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return isNew
}

// resumption describes what progress.resume has found.
type resumption struct {
	// isTruncated is true if the source has lost records that the copy has.
	isTruncated bool
	// missed is the number of offsets that were added to progress.missed.
	missed int64
}

// resume adapts the progress to the histories that the source and the copy have now. If the mirror cannot continue
// without repeating or missing records, it sets stopped and leaves the rest unchanged.
func (p *progress) resume(source, target lineage) resumption {
	var r resumption
	isNewSource, isNewCopy := isOtherTopic(p.topicID, source.topicID), isOtherTopic(p.copied.TopicID, target.topicID)
	switch {
	case (isNewSource && !p.isRedirected || isNewCopy) && target.start == target.end:
		*p = progress{next: source.start, missed: p.missed} // Nothing can be repeated in an empty copy.
	case p.stopped != "":
	case isNewSource:
		p.stopped = sourceRecreated
	case isNewCopy:
		p.stopped = copyReplaced
	case !target.reaches(p.copied):
		p.stopped = copyTruncated
	default:
		r = p.followSource(source)
	}
	if p.stopped == "" {
		p.topicID, p.copied.TopicID = source.topicID, target.topicID
	}
	return r
}

// followSource moves next to the first offset of the source that has not been copied. The latest epoch that both the
// progress and the source have decides, because the mirror has also copied everything that precedes this epoch.
func (p *progress) followSource(source lineage) (r resumption) {
	epoch, next, index := p.epoch, p.next, -1
	for i, e := range slices.Backward(p.epochs) {
		found := source.ends[e.Epoch]
		if found.Epoch == e.Epoch {
			epoch, next, index = e.Epoch, min(found.End, e.End), i
		}
		// A log without later epochs was copied from files. It will use the lost epochs again, for other records.
		if found.Epoch == e.Epoch || found.Epoch == noEpoch {
			break
		}
	}
	if index < 0 && (len(p.epochs) > 0 || next > source.end) {
		p.stopped = sourceUnknown
		return r
	}
	r.isTruncated = next < p.next || epoch != p.epoch && source.ends[p.epoch].Epoch != p.epoch
	if index >= 0 && epoch == source.leaderEpoch {
		p.epochs[index].End = next // This leader writes other records at the lost offsets, in the same epoch.
	}
	if next < source.start {
		r.missed, next = source.start-next, source.start
		if index >= 0 {
			p.epochs[index].End = max(p.epochs[index].End, next)
		}
	}
	p.epoch, p.next, p.missed = epoch, next, p.missed+r.missed
	return r
}

// offset returns the fields that store the progress.
func (p *progress) offset() map[string]any {
	var epochs []string
	for _, e := range p.epochs {
		epochs = append(epochs, fmt.Sprint(e.Epoch, ":", e.End))
	}
	fields := map[string]any{"offset": p.next - 1}
	for key, value := range map[string]string{
		"topic_id": p.topicID, "epochs": strings.Join(epochs, " "), "copy_id": p.copied.TopicID, "stopped": p.stopped,
	} {
		if value != "" {
			fields[key] = value
		}
	}
	if len(p.epochs) > 0 && p.epoch != p.epochs[len(p.epochs)-1].Epoch {
		fields["epoch"] = int64(p.epoch)
	}
	if p.copied.End > 0 {
		fields["copy_epoch"], fields["copy_end"] = int64(p.copied.Epoch), p.copied.End
	}
	p.addWritten(fields)
	if p.isRedirected {
		fields["redirected"] = true
	}
	if p.missed > 0 {
		fields["deleted_before_copy"] = p.missed
	}
	return fields
}

// addWritten brings the end of the copy up to date in a result of offset.
func (p *progress) addWritten(fields map[string]any) {
	if p.written > 0 {
		fields["copy_written"] = p.written
	}
}

// parseOffset is the inverse of progress.offset.
func parseOffset(o connect.Offset) (_ connect.TopicPartition, p progress, _ error) {
	topic, hasTopic := o.Partition["topic"].(string)
	number, hasPartition := o.Partition["partition"].(int64)
	_, hasCluster := o.Partition["cluster"].(string)
	last, hasOffset := o.Offset["offset"].(int64)
	partition := connect.TopicPartition{Topic: topic, Partition: int32(number)}
	if !hasTopic || !hasPartition || !hasCluster || !hasOffset || last < -1 {
		return partition, p, errors.New(`an offset must have the form {"partition": {"cluster": "source", ` +
			`"topic": "orders", "partition": 0}, "offset": {"offset": 99}}, with the offset of the last copied record`)
	}
	p.next = last + 1
	p.topicID, _ = o.Offset["topic_id"].(string)
	p.stopped, _ = o.Offset["stopped"].(string)
	p.isRedirected, _ = o.Offset["redirected"].(bool)
	p.missed, _ = o.Offset["deleted_before_copy"].(int64)
	p.copied.TopicID, _ = o.Offset["copy_id"].(string)
	p.copied.End, _ = o.Offset["copy_end"].(int64)
	p.written, _ = o.Offset["copy_written"].(int64)
	copyEpoch, _ := o.Offset["copy_epoch"].(int64)
	p.copied.Epoch = int32(copyEpoch)
	epochs, _ := o.Offset["epochs"].(string)
	for text := range strings.FieldsSeq(epochs) {
		var e epochEnd
		if _, err := fmt.Sscanf(text, "%d:%d", &e.Epoch, &e.End); err != nil {
			return partition, p, fmt.Errorf("the field epochs of the offset of %s is malformed. Remove it", partition)
		}
		p.epoch, p.epochs = e.Epoch, append(p.epochs, e)
	}
	if epoch, ok := o.Offset["epoch"].(int64); ok {
		p.epoch = int32(epoch)
	}
	return partition, p, nil
}
