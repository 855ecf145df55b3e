package offline

import (
	"path/filepath"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/kafka"
)

// checkPartitionDirs compares the partition directories with each other, the checkpoints and the cluster metadata.
func (v *verifier) checkPartitionDirs() {
	seen := map[kafka.TopicPartition]*partitionDir{}
	for _, d := range v.dirs {
		for _, path := range d.unknown {
			v.report(newFinding(codeUnknownDir, path, "the name is not that of a partition directory"))
		}
		inDir := map[kafka.TopicPartition]bool{}
		for _, f := range d.partitionDirs {
			v.checkPartitionDir(f)
			if f.state != storage.DirOK {
				continue
			}
			inDir[f.tp] = true
			if other := seen[f.tp]; other != nil {
				v.reportForPartition(f, newFinding(codeDuplicate, f.path, "the partition is also in %s", other.path))
			}
			seen[f.tp] = f
		}
		for _, name := range checkpointFiles {
			for _, e := range d.offsets[name] {
				if !inDir[e.Partition] {
					v.report(newFinding(codeStaleCheckpoint, filepath.Join(d.path, name),
						"%v has offset %d, but no directory", e.Partition, e.Offset))
				}
			}
		}
	}
	v.checkMissing(seen)
}

func (v *verifier) reportForPartition(f *partitionDir, finding *Finding) {
	finding.Partition = f.tp.String()
	v.report(finding)
}

// checkPartitionDir compares one partition directory with the cluster metadata.
func (v *verifier) checkPartitionDir(f *partitionDir) {
	switch {
	case f.state == storage.DirStray:
		v.reportForPartition(f,
			newFinding(codeStray, f.path, "the directory was renamed to -stray and holds %d bytes", f.size))
		return
	case f.state != storage.DirOK || f.isMetadata() || v.image == nil:
		return
	}
	topic := v.image.Topic(f.tp.Topic)
	if topic == nil {
		v.reportForPartition(f, newFinding(codeStray, f.path, "the cluster has no topic %s", f.tp.Topic))
		return
	}
	p := topic.Partition(f.tp.Partition)
	switch {
	case !f.topicID.IsZero() && topic.ID != f.topicID:
		v.reportForPartition(f, newFinding(codeTopicID, f.path,
			"the directory has topic ID %v, but topic %s has ID %v in the cluster metadata",
			f.topicID, topic.Name, topic.ID))
	case p == nil:
		v.reportForPartition(f,
			newFinding(codeStray, f.path, "topic %s has %d partitions", topic.Name, topic.NumPartitions()))
	case v.node != kafka.NoNode && !p.HasReplica(v.node):
		v.reportForPartition(f,
			newFinding(codeStray, f.path, "node %d is not among the partition's replicas %v", v.node, p.Replicas))
	case f.topicID.IsZero() && !f.dir.single:
		v.reportForPartition(f, newFinding(codeTopicIDFile, filepath.Join(f.path, checkpoint.PartitionMetadataFile),
			"the topic ID is missing"))
	}
}

// checkMissing reports partitions that are not in the log directory to which the cluster metadata assigns them.
func (v *verifier) checkMissing(seen map[kafka.TopicPartition]*partitionDir) {
	if v.image == nil || v.node == kafka.NoNode {
		return
	}
	dirs := map[kafka.UUID]*logDir{}
	for _, d := range v.dirs {
		if d.formatted && !d.meta.DirectoryID.IsZero() {
			dirs[d.meta.DirectoryID] = d
		}
	}
	for topic := range v.image.Topics() {
		for id, p := range topic.Partitions() {
			directory, ok := p.Directory(v.node)
			d := dirs[directory]
			tp := kafka.TopicPartition{Topic: topic.Name, Partition: id}
			if !ok || d == nil {
				continue
			}
			path := filepath.Join(d.path, tp.String())
			switch f := seen[tp]; {
			case f == nil:
				finding := newFinding(codeMissing, path,
					"the cluster metadata assigns the partition to this log directory")
				finding.Partition = tp.String()
				v.report(finding)
			case f.dir != d:
				v.reportForPartition(f, newFinding(codeMissing, f.path,
					"the cluster metadata assigns the partition to %s", d.path).withSeverity(Warning))
			}
		}
	}
}

// checkQuorumState checks that the quorum-state file, which stores the Raft vote, exists and can be parsed.
func (v *verifier) checkQuorumState(f *partitionDir) {
	path := filepath.Join(f.path, quorum.StateFile)
	if !f.quorumState {
		if len(f.segments) > 0 {
			v.reportForPartition(f, newFinding(codeQuorumState, path, "the file is missing").withSeverity(Warning))
		}
		return
	}
	data, err := readSmallFile(v.fs, path)
	if err == nil {
		_, err = quorum.ParseState(data)
	}
	if err != nil {
		v.reportForPartition(f, newFinding(codeQuorumState, path, "%v", err))
	}
}
