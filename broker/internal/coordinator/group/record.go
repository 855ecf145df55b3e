package group

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// These are record types in __consumer_offsets. The type is the first two bytes of the key.
const (
	legacyOffsetCommitType int16 = 0
	offsetCommitType       int16 = 1
	groupMetadataType      int16 = 2
)

// These are the schema versions of the record values in __consumer_offsets.
const (
	// maxValueVersion is the newest supported version of offset commit and group metadata values.
	maxValueVersion = 4
	// offsetValueVersion is the offset commit version that includes the topic ID.
	offsetValueVersion = 4
	// expiringOffsetValueVersion is the only offset commit version that includes an expiration timestamp.
	expiringOffsetValueVersion = 1
)

// Record is one record of __consumer_offsets: OffsetCommit, Metadata or Modern.
//
//	key:   type int16 | fields
//	value: version int16 | fields (none for a tombstone)
type Record interface{ isRecord() }

// OffsetCommit is the record of a group's committed offset for one partition. A nil Value is a tombstone.
type OffsetCommit struct {
	offset.Key
	Value *offset.Committed

	// encoded holds the record's serialized key and value if they have already been computed.
	encoded struct{ key, value []byte }
}

// Metadata is the record of one generation of a classic group. A nil Value is a tombstone.
type Metadata struct {
	Group string
	Value *kmsg.GroupMetadataValue

	// live is the in-memory group that produced the record. It is nil in records read from the log.
	live *classic.Group
}

// Modern is a record of a consumer, share or streams group.
type Modern struct {
	common.Record

	// live is the in-memory group that produced the record, or nil if the record was read from the log. Replaying the
	// first record of a new group adds this object to the shard's groups.
	live common.Group
}

func (Modern) isRecord() {}

func (OffsetCommit) isRecord() {}

func (Metadata) isRecord() {}

// codec is the coordinator.Codec of Record.
type codec struct{}

func (codec) Encode(r Record) (key, value []byte) {
	switch r := r.(type) {
	case OffsetCommit:
		if r.encoded.key != nil {
			return r.encoded.key, r.encoded.value
		}
		k := kmsg.OffsetCommitKey{Version: offsetCommitType, Group: r.Group, Topic: r.Topic, Partition: r.Partition}
		return k.AppendTo(nil), encodeOffset(r.Value)
	case Metadata:
		k := kmsg.GroupMetadataKey{Version: groupMetadataType, Group: r.Group}
		if r.Value != nil {
			value = r.Value.AppendTo(nil)
		}
		return k.AppendTo(nil), value
	case Modern:
		return kindOf(r.Type).Formats[r.Type].Encode(r.Record)
	default:
		panic(fmt.Sprintf("unexpected record type %T", r))
	}
}

func encodeOffset(c *offset.Committed) []byte {
	if c == nil {
		return nil
	}
	v := kmsg.NewOffsetCommitValue()
	v.Version = offsetValueVersion
	v.Offset = int64(c.Offset)
	v.LeaderEpoch = int32(c.LeaderEpoch)
	v.Metadata = c.Metadata
	v.CommitTimestamp = c.CommitTimestamp
	v.TopicID = c.TopicID
	if c.IsMirrored {
		v.UnknownTags.Set(extension.MirroredOffsetTag, nil)
	}
	if c.ExpireTimestamp != offset.NoExpiry {
		v.Version = expiringOffsetValueVersion
		v.ExpireTimestamp = c.ExpireTimestamp
	}
	return v.AppendTo(nil)
}

func (codec) Decode(key, value []byte) (Record, error) {
	if len(key) < 2 {
		return nil, fmt.Errorf("record key is too short (%d bytes)", len(key))
	}
	switch t := int16(binary.BigEndian.Uint16(key)); t {
	case legacyOffsetCommitType, offsetCommitType:
		return decodeOffset(key, value)
	case groupMetadataType:
		return decodeGroup(key, value)
	default:
		kind := kindOf(common.RecordType(t))
		if kind == nil {
			return nil, fmt.Errorf("type %d: %w", t, coordinator.ErrUnknownRecord)
		}
		r, err := kind.Formats[common.RecordType(t)].Decode(key, value)
		return Modern{Record: r}, err
	}
}

func decodeOffset(key, value []byte) (Record, error) {
	var k kmsg.OffsetCommitKey
	if err := k.ReadFrom(key); err != nil {
		return nil, fmt.Errorf("decode offset commit key: %w", err)
	}
	r := OffsetCommit{Key: offset.Key{Group: k.Group, Topic: k.Topic, Partition: k.Partition}}
	if value == nil {
		return r, nil
	}
	if err := checkVersion(value); err != nil {
		return nil, err
	}
	v := kmsg.NewOffsetCommitValue()
	if err := v.ReadFrom(value); err != nil {
		return nil, fmt.Errorf("decode offset commit value: %w", err)
	}
	r.Value = &offset.Committed{
		Offset:          kafka.Offset(v.Offset),
		LeaderEpoch:     kafka.NoLeaderEpoch,
		Metadata:        v.Metadata,
		CommitTimestamp: v.CommitTimestamp,
		ExpireTimestamp: offset.NoExpiry,
		TopicID:         v.TopicID,
		IsMirrored:      extension.Has(&v.UnknownTags, extension.MirroredOffsetTag),
	}
	if v.Version >= 3 {
		r.Value.LeaderEpoch = kafka.LeaderEpoch(v.LeaderEpoch)
	}
	if v.Version == expiringOffsetValueVersion {
		r.Value.ExpireTimestamp = v.ExpireTimestamp
	}
	return r, nil
}

func decodeGroup(key, value []byte) (Record, error) {
	var k kmsg.GroupMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return nil, fmt.Errorf("decode group metadata key: %w", err)
	}
	r := Metadata{Group: k.Group}
	if value == nil {
		return r, nil
	}
	if err := checkVersion(value); err != nil {
		return nil, err
	}
	v := kmsg.NewGroupMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return nil, fmt.Errorf("decode group metadata value: %w", err)
	}
	r.Value = &v
	return r, nil
}

// checkVersion rejects a value with an unknown version, which cannot be interpreted safely.
func checkVersion(value []byte) error {
	if len(value) < 2 {
		return errors.New("record value has no version")
	}
	if v := int16(binary.BigEndian.Uint16(value)); v < 0 || v > maxValueVersion {
		return fmt.Errorf("unsupported value version %d; this broker supports 0 to %d", v, maxValueVersion)
	}
	return nil
}
