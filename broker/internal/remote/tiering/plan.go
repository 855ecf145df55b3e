package tiering

import (
	"fmt"
	"iter"
	"slices"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// extent is a range of a log that retention deletes as a whole: a local segment or a piece of a remote one.
type extent struct {
	start, end kafka.Offset
	size       int64
	// timestampMs is the time by which the extent expires, in Unix milliseconds.
	timestampMs int64
	// localTimestampMs is the time by which a local segment leaves the disk (see storage.SegmentExtent).
	localTimestampMs int64
	// referenced is the part of size that a local segment has only as references, and referencedSinceMs is the Unix
	// time of the first one. diskSize is the size of its file.
	referenced, referencedSinceMs, diskSize int64
}

// logState is a snapshot of a replica, from which all decisions about its tier are made.
type logState struct {
	config *config.Topic
	view   *remotemeta.View
	self   kafka.NodeID
	nowMs  int64
	// start is the log start offset, localStart the local one, and stable the last stable offset.
	start, localStart, stable, highWatermark kafka.Offset
	// retentionLimit and compactionLimit are results of storage.Log.Limit.
	retentionLimit, compactionLimit kafka.Offset
	// defersExpiry suspends retention.ms for the first log.retention.check.interval.ms of a diskless replica. Records
	// with old timestamps would otherwise leave a new topic within seconds, much sooner than an ordinary topic.
	defersExpiry bool
	// choice is tiered unless both config and the latest metadata say otherwise.
	choice tierChoice
	// local holds the segments on disk. The last one is the active segment.
	local []extent
}

func (s *logState) active() extent { return s.local[len(s.local)-1] }

// tierEnd returns the offset up to which the tier can replace the disk. It is not below the local log start offset.
func (s *logState) tierEnd() kafka.Offset {
	if _, incomplete := s.seedProgress(); incomplete {
		return s.localStart
	}
	return s.view.End(s.localStart)
}

// seedProgress reports whether the upload of a compacted log's seed has begun but is incomplete. If so, it returns the
// last piece of the attempt that has precedence.
func (s *logState) seedProgress() (last remotemeta.Piece, incomplete bool) {
	first, ok := s.view.At(s.start)
	if !ok || s.view.CleanedEnd > 0 || s.start < s.localStart || first.Extras().SeedEnd <= s.start {
		return last, false
	}
	seedEnd := first.Extras().SeedEnd
	for last = first; last.To < seedEnd; {
		next, ok := s.view.At(last.To)
		if !ok || next.Broker != first.Broker || next.Extras().SeedEnd != seedEnd {
			return last, true
		}
		last = next
	}
	return last, false
}

// uploadPlan is the offset range [from, to) that is due for upload. It is empty if from is not below to.
type uploadPlan struct {
	from, to kafka.Offset
	// seedEnd is the value of remotemeta.Extra.SeedEnd for the new segments.
	seedEnd kafka.Offset
}

// noCut is the argument of planUpload if no backup is in progress.
const noCut = kafka.UnknownOffset

// planUpload returns the records that the leader must upload next. During a backup, these are exactly the records
// below cut. Otherwise they are the closed segments below the last stable offset that remote.copy.lag.* allows.
func (s *logState) planUpload(cut kafka.Offset) uploadPlan {
	tier := s.config.Tier
	if !tier.Enabled || tier.CopyDisabled {
		return uploadPlan{}
	}
	plan := uploadPlan{from: s.tierEnd(), to: cut}
	committed := cut
	if cut == noCut {
		plan.to = s.dueForUpload()
		committed = s.highWatermark
	}
	last, incomplete := s.seedProgress()
	_, hasTier := s.view.At(s.start)
	switch {
	case incomplete && last.Broker == s.self && last.Extras().SeedEnd <= committed:
		return uploadPlan{from: last.To, to: last.Extras().SeedEnd, seedEnd: last.Extras().SeedEnd}
	case incomplete, s.config.Cleanup.Compact && !hasTier && s.start == s.localStart && plan.from < plan.to:
		return uploadPlan{from: s.start, to: committed, seedEnd: committed}
	}
	return plan
}

// dueForUpload returns the end of the last closed segment that may be uploaded (KIP-1241).
func (s *logState) dueForUpload() (end kafka.Offset) {
	tier, newer := s.config.Tier, totalSize(slices.Values(s.local))
	referencesEnd := s.referencesEnd()
	for _, e := range s.local[:len(s.local)-1] {
		newer -= e.size
		age := s.nowMs - e.timestampMs
		isOld := tier.CopyLagMs >= 0 && (age >= tier.CopyLagMs || age < 0)
		isOld = isOld || e.start < referencesEnd
		exceedsLagBytes := tier.CopyLagBytes >= 0 && newer >= tier.CopyLagBytes
		isDue := isOld || exceedsLagBytes
		if e.end > s.stable || !isDue {
			break
		}
		end = e.end
	}
	return end
}

// referencesEnd returns the end of the last local segment with references, or 0 if there is none. The segments below it
// are uploaded and leave the disk as soon as possible, so that the objects of diskless topics can be deleted.
func (s *logState) referencesEnd() (end kafka.Offset) {
	for _, e := range s.local {
		if e.referenced > 0 {
			end = e.end
		}
	}
	return end
}

// mustRollReferences reports whether the active segment has references that are due for the tier or are already in it.
// maxAgeMs is moldau.diskless.segment.ms.
func (s *logState) mustRollReferences(maxAgeMs int64) bool {
	active := s.active()
	age := s.nowMs - active.referencedSinceMs
	isDue := max(age, -age) >= min(maxAgeMs, s.config.MaxSegmentMs()) || !s.config.Tier.Diskless
	return active.referenced > 0 && (isDue || active.end <= s.tierEnd())
}

func totalSize(extents iter.Seq[extent]) (size int64) {
	for e := range extents {
		size += e.size
	}
	return size
}

// expiredEnd returns the end of the leading extents that exceed a time or size limit, or 0 if there are none. It stops
// at the offset limit. A negative time or size means no limit.
func expiredEnd(extents iter.Seq[extent], maxAgeMs, maxBytes, nowMs int64, limit kafka.Offset) (end kafka.Offset) {
	remaining := totalSize(extents)
	for e := range extents {
		remaining -= e.size
		tooOld := maxAgeMs >= 0 && e.timestampMs < nowMs-maxAgeMs
		tooLarge := maxBytes >= 0 && remaining >= maxBytes
		isExpired := tooOld || tooLarge
		if e.end > limit || e.start == e.end || !isExpired {
			break
		}
		end = e.end
	}
	return end
}

// whole returns the extents of the whole log. Records that are both in the tier and on disk count once.
func (s *logState) whole() iter.Seq[extent] {
	return func(yield func(extent) bool) {
		end := s.tierEnd()
		for _, p := range s.view.Between(s.start, end) {
			e := extent{start: p.From, end: p.To, size: p.Bytes(), timestampMs: p.MaxTimestampMs}
			if e.timestampMs < 0 {
				e.timestampMs = p.CreatedMs
			}
			if !yield(e) {
				return
			}
		}
		slices.Values(s.localFrom(end))(yield)
	}
}

// localFrom returns the local segments that have records at or after offset. The size of the first is estimated.
func (s *logState) localFrom(offset kafka.Offset) (all []extent) {
	for _, e := range s.local {
		if e.start < offset && offset < e.end {
			e.size = int64(float64(e.size) * float64(e.end-offset) / float64(e.end-e.start))
			e.start = offset
		}
		if e.end > offset {
			all = append(all, e)
		}
	}
	return all
}

// firstAvailable returns the first offset that the tier or the disk has. It is above the log start offset if a former
// leader has deleted remote segments without this replica's knowledge.
func (s *logState) firstAvailable() kafka.Offset {
	if pieces := s.view.Between(s.start, s.localStart); len(pieces) > 0 {
		return max(s.start, pieces[0].From)
	}
	return s.localStart
}

// planLogStart returns the log start offset that the leader must set.
func (s *logState) planLogStart() kafka.Offset {
	if s.deletesTier() {
		return s.localStart
	}
	return max(s.firstAvailable(), s.retentionEnd(min(s.highWatermark, s.retentionLimit)))
}

// retentionEnd returns the end of the records below limit that exceed retention.ms or retention.bytes, or 0 if there
// are none.
func (s *logState) retentionEnd(limit kafka.Offset) kafka.Offset {
	if !s.config.Cleanup.Delete || s.config.Mode().FollowsSource {
		return 0
	}
	maxAgeMs := s.config.RetentionMs
	if s.defersExpiry {
		maxAgeMs = -1
	}
	return expiredEnd(s.whole(), maxAgeMs, s.config.RetentionBytes, s.nowMs, limit)
}

// deletesTier reports whether the topic has left tiered storage, and its remote segments must be deleted.
func (s *logState) deletesTier() bool {
	return s.choice == untieredByTopic && s.config.Tier.DeleteOnDisable
}

// staysOnDisk reports whether the disk has the whole log, and no local retention will change that.
func (s *logState) staysOnDisk() bool {
	return s.start == s.localStart && s.config.Tier.LocalRetentionMs < 0 && s.config.Tier.LocalRetentionBytes < 0
}

// planOffload returns the offset below which closed segments are removed from disk, and whether the active segment must
// be rolled so that it can follow. The segments below urgent are removed regardless of the local retention.
func (s *logState) planOffload(urgent kafka.Offset) (end kafka.Offset, roll bool) {
	tier := s.config.Tier
	if !tier.Enabled || tier.CopyDisabled {
		return 0, false
	}
	onDisk := slices.Clone(s.local)
	// The active segment keeps its own timestamp. As in Kafka, a future timestamp prevents an early roll.
	for i := range len(onDisk) - 1 {
		onDisk[i].timestampMs = onDisk[i].localTimestampMs
	}
	due := expiredEnd(slices.Values(onDisk), tier.LocalRetentionMs, tier.LocalRetentionBytes, s.nowMs, s.stable)
	uploaded, active := min(s.tierEnd(), s.stable), s.active()
	// Do not roll while uploads are behind, because that would only create small segments.
	roll = active.size > 0 && due == active.end && uploaded >= active.start
	urgent = max(urgent, s.referencesEnd())
	if s.start < s.localStart {
		urgent = max(urgent, s.view.SeedEnd) // A crash has interrupted the removal of the seed.
	}
	for _, e := range s.local[:len(s.local)-1] {
		if e.end <= uploaded && (e.end <= due || e.start < urgent) {
			end = e.end
		}
	}
	if s.config.Cleanup.Compact && end < s.view.SeedEnd {
		end = 0
	}
	return end, roll
}

// Every broker keeps all remote segments in memory. A partition with more than manySegments of them is reported if
// their average size is below tinySegmentBytes.
const (
	manySegments     = 50_000
	tinySegmentBytes = 1 << 20
)

// checkTier returns an error if the remote segments of a replica need the attention of an operator. The offsets in
// [start, end) are not on its disk.
func checkTier(view *remotemeta.View, start, end kafka.Offset) error {
	if pieces := view.Between(start, end); len(pieces) > 0 && view.End(pieces[0].From) < end {
		missing := view.End(pieces[0].From)
		if later := view.Between(missing, end); len(later) > 0 {
			end = later[0].From
		}
		return fmt.Errorf("neither the leader's disk nor the store has the offsets %d to %d: make another replica the "+
			"leader, which uploads them if it has them, or give them up with 'moldau topics delete-records'",
			missing, end-1)
	}
	var size int64
	for _, p := range view.Pieces {
		size += p.Bytes()
	}
	if n := int64(len(view.Pieces)); n > manySegments && size/n < tinySegmentBytes {
		return fmt.Errorf("the partition has %d remote segments of %d bytes on average, and each uses memory on all "+
			"brokers: raise segment.ms and local.retention.ms, and lower retention.ms", n, size/n)
	}
	return nil
}

// staleUploadMs is the age at which an upload of a former leader is aborted. The abort is safe at any age, but Apache
// Kafka brokers in the same cluster would apply it even if the upload had just finished.
const staleUploadMs = 60_000

// replicaState is what a leader knows about the other replicas.
type replicaState struct {
	// lowWatermark is the log start offset that all in-sync replicas have reached.
	lowWatermark kafka.Offset
	// allInSync is true if the ISR has all replicas.
	allInSync bool
}

// planDeletions returns the segments whose deletion the leader of the given epoch must start. isUploading reports
// whether this leader is working on a segment.
//
// Two kinds of segments are deleted although they are above the log start offset: all those of a topic that has left
// tiered storage, and the forked ones of a compacted topic, which may hold values that compaction has erased elsewhere.
// A replica outside the ISR may have removed their records from its disk, so both kinds wait for that replica.
//
// Forked segments are deleted only if the log stays on disk. Replicas that have copied a compacted log under Apache
// Kafka can have different epochs for the same records, so another replica may depend on a segment that seems forked.
func (s *logState) planDeletions(
	epoch kafka.LeaderEpoch, others replicaState, isUploading func(*remotemeta.Segment) bool,
) (all []*remotemeta.Segment) {
	seen := map[*remotemeta.Segment]bool{}
	add := func(segment *remotemeta.Segment, due bool) {
		if due && segment.UploaderEpoch <= epoch && !seen[segment] {
			all = append(all, segment)
			seen[segment] = true
		}
	}
	lowWatermark := others.lowWatermark
	everything := s.deletesTier() && lowWatermark >= s.localStart && others.allInSync
	for _, p := range s.view.Pieces {
		add(p.Segment, everything || p.End <= lowWatermark)
	}
	allForked := s.config.Cleanup.Compact && s.staysOnDisk() && others.allInSync
	for _, segment := range s.view.Forked {
		add(segment, everything || allForked || segment.End <= lowWatermark)
	}
	for _, segment := range s.view.Superseded {
		add(segment, true)
	}
	for _, segment := range s.view.Unfinished {
		add(segment, !isUploading(segment) && s.nowMs-segment.CreatedMs >= staleUploadMs)
	}
	return all
}

// countKeptForks returns the number of forked segments of a compacted topic that planDeletions keeps even if all
// replicas are in sync.
func (s *logState) countKeptForks() (count int) {
	if !s.config.Cleanup.Compact || s.staysOnDisk() {
		return 0
	}
	for _, segment := range s.view.Forked {
		if segment.End > s.start {
			count++
		}
	}
	return count
}
