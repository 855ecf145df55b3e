package metadata

import (
	"fmt"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// These are the API keys of the metadata records. The values are defined by Kafka and are part of the metadata log
// format.
const (
	KeyRegisterBroker            int16 = 0
	KeyUnregisterBroker          int16 = 1
	KeyTopic                     int16 = 2
	KeyPartition                 int16 = 3
	KeyConfig                    int16 = 4
	KeyPartitionChange           int16 = 5
	KeyFenceBroker               int16 = 7
	KeyUnfenceBroker             int16 = 8
	KeyRemoveTopic               int16 = 9
	KeyDelegationToken           int16 = 10
	KeyUserScramCredential       int16 = 11
	KeyFeatureLevel              int16 = 12
	KeyClientQuota               int16 = 14
	KeyProducerIDs               int16 = 15
	KeyBrokerRegistrationChange  int16 = 17
	KeyAccessControlEntry        int16 = 18
	KeyRemoveAccessControlEntry  int16 = 19
	KeyNoOp                      int16 = 20
	KeyZkMigrationState          int16 = 21
	KeyRemoveUserScramCredential int16 = 22
	KeyBeginTransaction          int16 = 23
	KeyEndTransaction            int16 = 24
	KeyAbortTransaction          int16 = 25
	KeyRemoveDelegationToken     int16 = 26
	KeyRegisterController        int16 = 27
	KeyClearElr                  int16 = 28
	KeyUnregisterController      int16 = 29
)

// Record is a metadata record. It is implemented by pointers to the record types of this package. A record must not be
// modified after it has been replayed or written.
type Record interface {
	// Key returns the record's API key.
	Key() int16
	// WireVersion returns the version that the record is encoded in. This is the version it was created with, or a
	// newer one if its fields require that.
	WireVersion() int16
	// code encodes or decodes the record's fields in wire order.
	code(c *codec)
}

// frameVersion is the version of the header that precedes each serialized metadata record. Kafka defines only version
// 1.
const frameVersion = 1

// Encode returns the value of the record in the metadata log:
//
//	frame version (uvarint, 1) | API key (uvarint) | version (uvarint) | fields | tagged fields
func Encode(r Record) []byte { return AppendRecord(nil, r) }

// AppendRecord appends the encoded record to dst.
func AppendRecord(dst []byte, r Record) []byte {
	version := r.WireVersion()
	c := &codec{Codec: flex.Encoder(dst), version: version}
	for _, u := range []uint32{frameVersion, uint32(r.Key()), uint32(version)} {
		c.Uvarint(&u)
	}
	r.code(c)
	return c.Buffer()
}

// Decode decodes one record and keeps no reference to b. It returns an error for malformed input, and for record types
// or versions that are newer than it supports.
func Decode(b []byte) (Record, error) { return new(codec).decode(b) }

func (c *codec) decode(b []byte) (Record, error) {
	c.Codec = flex.Decoder(b)
	var frame, key, version uint32
	c.Uvarint(&frame)
	c.Uvarint(&key)
	c.Uvarint(&version)
	switch {
	case c.Err() != nil:
		return nil, fmt.Errorf("metadata record header: %w", c.Err())
	case frame != frameVersion:
		return nil, fmt.Errorf("metadata record frame version %d is unknown; this software knows version %d",
			frame, frameVersion)
	}
	r, newest := c.newRecord(key, version)
	switch {
	case r == nil:
		return nil, fmt.Errorf("metadata record key %d is unknown to this software", key)
	case version > newest:
		return nil, fmt.Errorf("metadata record %T version %d is newer than %d, the newest this software knows",
			r, version, newest)
	}
	c.version = int16(version)
	r.code(c)
	switch {
	case c.Err() != nil:
		return nil, fmt.Errorf("metadata record %T version %d: %w", r, version, c.Err())
	case len(c.Buffer()) > 0:
		return nil, fmt.Errorf("metadata record %T version %d: %d bytes too many", r, version, len(c.Buffer()))
	}
	return r, nil
}

// EncodeAll returns the records as an array of byte strings, each of which is the result of Encode.
func EncodeAll(records []Record) []byte {
	c := flex.Encoder(nil)
	flex.Array(&c, &records, 1, func(r *Record) { c.Bytes(new(Encode(*r))) })
	return c.Buffer()
}

// DecodeAll is the inverse of EncodeAll.
func DecodeAll(b []byte) (records []Record, err error) {
	c := flex.Decoder(b)
	flex.Array(&c, &records, 4, func(r *Record) {
		var value []byte
		c.Bytes(&value)
		if *r, err = Decode(value); err != nil {
			c.Fail(err)
		}
	})
	if c.Err() == nil && len(c.Buffer()) > 0 {
		return nil, fmt.Errorf("%d bytes follow the last metadata record", len(c.Buffer()))
	}
	return records, c.Err()
}

// newRecord returns an empty record for an API key, with defaults for the fields that the version may omit. It also
// returns the newest supported version. For an unknown key, it returns nil.
func (c *codec) newRecord(key, version uint32) (r Record, newest uint32) {
	v := int16(min(version, 1<<15-1))
	switch int16(min(key, 1<<15-1)) {
	case KeyRegisterBroker:
		return &RegisterBrokerRecord{Version: v}, 4
	case KeyUnregisterBroker:
		return &UnregisterBrokerRecord{}, 0
	case KeyTopic:
		return &TopicRecord{}, 0
	case KeyPartition:
		return &PartitionRecord{Version: v}, 2
	case KeyConfig:
		return &ConfigRecord{}, 0
	case KeyPartitionChange:
		change := c.reusedChange
		if change == nil {
			change = new(PartitionChangeRecord)
		}
		*change = *NewPartitionChange(v, 0, kafka.UUID{})
		return change, 2
	case KeyFenceBroker:
		return &FenceBrokerRecord{}, 0
	case KeyUnfenceBroker:
		return &UnfenceBrokerRecord{}, 0
	case KeyRemoveTopic:
		return &RemoveTopicRecord{}, 0
	case KeyDelegationToken:
		return &DelegationTokenRecord{}, 0
	case KeyUserScramCredential:
		return &UserScramCredentialRecord{}, 0
	case KeyFeatureLevel:
		return &FeatureLevelRecord{}, 0
	case KeyClientQuota:
		return &ClientQuotaRecord{}, 0
	case KeyProducerIDs:
		return &ProducerIDsRecord{}, 0
	case KeyBrokerRegistrationChange:
		return &BrokerRegistrationChangeRecord{Version: v}, 3
	case KeyAccessControlEntry:
		return &AccessControlEntryRecord{}, 0
	case KeyRemoveAccessControlEntry:
		return &RemoveAccessControlEntryRecord{}, 0
	case KeyNoOp:
		return &NoOpRecord{}, 0
	case KeyZkMigrationState:
		return &ZkMigrationStateRecord{}, 0
	case KeyRemoveUserScramCredential:
		return &RemoveUserScramCredentialRecord{}, 0
	case KeyBeginTransaction:
		return &BeginTransactionRecord{}, 0
	case KeyEndTransaction:
		return &EndTransactionRecord{}, 0
	case KeyAbortTransaction:
		return &AbortTransactionRecord{}, 0
	case KeyRemoveDelegationToken:
		return &RemoveDelegationTokenRecord{}, 0
	case KeyRegisterController:
		return &RegisterControllerRecord{}, 0
	case KeyClearElr:
		return &ClearElrRecord{}, 0
	case KeyUnregisterController:
		return &UnregisterControllerRecord{}, 0
	default:
		return nil, 0
	}
}
