package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// AccessControlEntryRecord adds one ACL. Its numeric fields use the values of the Kafka protocol.
type AccessControlEntryRecord struct {
	ID             kafka.UUID
	ResourceType   int8
	ResourceName   string
	PatternType    int8
	Principal      string
	Host           string
	Operation      int8
	PermissionType int8
}

// Key returns KeyAccessControlEntry.
func (*AccessControlEntryRecord) Key() int16 { return KeyAccessControlEntry }

// WireVersion returns 0, the only version of this record.
func (*AccessControlEntryRecord) WireVersion() int16 { return 0 }

func (r *AccessControlEntryRecord) code(c *codec) {
	c.UUID(&r.ID)
	c.Int8(&r.ResourceType)
	c.String(&r.ResourceName)
	c.Int8(&r.PatternType)
	c.String(&r.Principal)
	c.String(&r.Host)
	c.Int8(&r.Operation)
	c.Int8(&r.PermissionType)
	c.Tags()
}

// RemoveAccessControlEntryRecord removes one ACL.
type RemoveAccessControlEntryRecord struct {
	ID kafka.UUID
}

// Key returns KeyRemoveAccessControlEntry.
func (*RemoveAccessControlEntryRecord) Key() int16 { return KeyRemoveAccessControlEntry }

// WireVersion returns 0, the only version of this record.
func (*RemoveAccessControlEntryRecord) WireVersion() int16 { return 0 }

func (r *RemoveAccessControlEntryRecord) code(c *codec) {
	c.UUID(&r.ID)
	c.Tags()
}

// UserScramCredentialRecord sets a user's SCRAM credential for one mechanism.
type UserScramCredentialRecord struct {
	Name       string
	Mechanism  int8 // Mechanism is 1 for SCRAM-SHA-256 and 2 for SCRAM-SHA-512.
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
	Iterations int32
	// UserCreatedMs is the time at which the user got its first credential, in milliseconds since 1970. It is 0 if
	// that happened when the cluster was formatted, or if the controller did not record the time.
	UserCreatedMs int64
}

// Key returns KeyUserScramCredential.
func (*UserScramCredentialRecord) Key() int16 { return KeyUserScramCredential }

// WireVersion returns 0, the only version of this record.
func (*UserScramCredentialRecord) WireVersion() int16 { return 0 }

func (r *UserScramCredentialRecord) code(c *codec) {
	c.String(&r.Name)
	c.Int8(&r.Mechanism)
	c.Bytes(&r.Salt)
	c.Bytes(&r.StoredKey)
	c.Bytes(&r.ServerKey)
	c.Int32(&r.Iterations)
	c.Tags(flex.Tagged(extension.UserCreatedTag, r.UserCreatedMs != 0, func() { c.Int64(&r.UserCreatedMs) }))
}

// RemoveUserScramCredentialRecord removes a user's SCRAM credential.
type RemoveUserScramCredentialRecord struct {
	Name      string
	Mechanism int8
}

// Key returns KeyRemoveUserScramCredential.
func (*RemoveUserScramCredentialRecord) Key() int16 { return KeyRemoveUserScramCredential }

// WireVersion returns 0, the only version of this record.
func (*RemoveUserScramCredentialRecord) WireVersion() int16 { return 0 }

func (r *RemoveUserScramCredentialRecord) code(c *codec) {
	c.String(&r.Name)
	c.Int8(&r.Mechanism)
	c.Tags()
}

// DelegationTokenRecord creates or renews a delegation token. Times are in
// milliseconds since 1970.
type DelegationTokenRecord struct {
	Owner               string
	Requester           string
	Renewers            []string
	IssueTimestamp      int64
	MaxTimestamp        int64
	ExpirationTimestamp int64
	TokenID             string
}

// Key returns KeyDelegationToken.
func (*DelegationTokenRecord) Key() int16 { return KeyDelegationToken }

// WireVersion returns 0, the only version of this record.
func (*DelegationTokenRecord) WireVersion() int16 { return 0 }

func (r *DelegationTokenRecord) code(c *codec) {
	c.String(&r.Owner)
	c.String(&r.Requester)
	flex.Array(&c.Codec, &r.Renewers, 1, c.String)
	c.Int64(&r.IssueTimestamp)
	c.Int64(&r.MaxTimestamp)
	c.Int64(&r.ExpirationTimestamp)
	c.String(&r.TokenID)
	c.Tags()
}

// RemoveDelegationTokenRecord removes a delegation token.
type RemoveDelegationTokenRecord struct {
	TokenID string
}

// Key returns KeyRemoveDelegationToken.
func (*RemoveDelegationTokenRecord) Key() int16 { return KeyRemoveDelegationToken }

// WireVersion returns 0, the only version of this record.
func (*RemoveDelegationTokenRecord) WireVersion() int16 { return 0 }

func (r *RemoveDelegationTokenRecord) code(c *codec) {
	c.String(&r.TokenID)
	c.Tags()
}
