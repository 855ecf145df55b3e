package controller

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/scram"
)

// maxCredentialBytes is the maximum combined size of a user's name and salt.
const maxCredentialBytes = 4 << 10

// AlterUserScramCredentials sets or deletes one credential per user (KIP-554). Each user has its own error in the
// response. Deleting a user's last credential also removes that user's delegation tokens.
func (c *Core) AlterUserScramCredentials(now time.Time, req *kmsg.AlterUserSCRAMCredentialsRequest) Result {
	if len(req.Deletions)+len(req.Upsertions) > maxRecordsPerOperation {
		return reject(kerr.PolicyViolation, "Unable to perform excessively large batch operation.")
	}
	records, errs := map[string]metadata.Record{}, map[string]error{}
	addResult := func(user string, record metadata.Record, err error) {
		switch earlier, again := errs[user]; {
		case earlier != nil:
		case again:
			errs[user] = kafka.Errorf(kerr.DuplicateResource,
				"A user credential cannot be altered twice in the same request")
		case c.metadataVersion() < metadata.MetadataVersion35IV2:
			errs[user] = kafka.Errorf(kerr.UnsupportedVersion, "The current metadata.version does not support SCRAM")
		default:
			records[user] = record
			errs[user] = err
		}
	}
	for _, d := range req.Deletions {
		err := checkScramUser(d.Name, d.Mechanism)
		if err == nil && c.image.ScramCredential(d.Mechanism, d.Name) == nil {
			err = kafka.Errorf(kerr.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		}
		addResult(d.Name, &metadata.RemoveUserScramCredentialRecord{Name: d.Name, Mechanism: d.Mechanism}, err)
	}
	for _, u := range req.Upsertions {
		record, err := ScramRecord(&u)
		if err == nil {
			record.UserCreatedMs = now.UnixMilli()
			if createdMs, exists := c.image.UserCreatedMs(u.Name); exists {
				record.UserCreatedMs = createdMs
			}
		}
		addResult(u.Name, record, err)
	}
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	result := Result{Response: resp, Atomic: true}
	deleted := map[string]bool{}
	for _, user := range sorts.SortedKeys(errs) {
		err := errs[user]
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{
			User:         user,
			ErrorCode:    protocol.Code(err),
			ErrorMessage: protocol.Message(err),
		})
		if err != nil {
			continue
		}
		result.Records = append(result.Records, records[user])
		if _, removes := records[user].(*metadata.RemoveUserScramCredentialRecord); removes && c.countScram(user) == 1 {
			deleted["User:"+user] = true
		}
	}
	result.Records = append(result.Records, c.revokeTokens(now, deleted)...)
	return result
}

// countScram returns the number of mechanisms for which a user has a credential.
func (c *Core) countScram(user string) (n int) {
	for _, m := range scram.Mechanisms() {
		if c.image.ScramCredential(int8(m), user) != nil {
			n++
		}
	}
	return n
}

// ScramRecord validates one upsertion of an AlterUserScramCredentials request, and returns the record that stores the
// credential. The record does not alias the request's byte slices.
//
// Differs from Kafka: a SCRAM credential with an empty salted password fails with UNACCEPTABLE_CREDENTIAL instead of
// UNKNOWN_SERVER_ERROR. A user name and salt that together exceed 4 KiB also fail with UNACCEPTABLE_CREDENTIAL.
func ScramRecord(u *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) (*metadata.UserScramCredentialRecord, error) {
	switch err := checkScramUser(u.Name, u.Mechanism); {
	case err != nil:
		return nil, err
	case u.Iterations < scram.MinIterations:
		return nil, kafka.Errorf(kerr.UnacceptableCredential, "Too few iterations")
	case u.Iterations > scram.MaxIterations:
		return nil, kafka.Errorf(kerr.UnacceptableCredential, "Too many iterations")
	case len(u.SaltedPassword) == 0:
		return nil, kafka.Errorf(kerr.UnacceptableCredential, "Salted password must not be empty")
	case len(u.Name)+len(u.Salt) > maxCredentialBytes:
		return nil, kafka.Errorf(kerr.UnacceptableCredential, "Username and salt must not have more than %d bytes",
			maxCredentialBytes)
	}
	c := scram.Mechanism(u.Mechanism).Credential(u.SaltedPassword, bytes.Clone(u.Salt), u.Iterations)
	return &metadata.UserScramCredentialRecord{
		Name:       u.Name,
		Mechanism:  u.Mechanism,
		Salt:       c.Salt,
		StoredKey:  c.StoredKey,
		ServerKey:  c.ServerKey,
		Iterations: c.Iterations,
	}, nil
}

func checkScramUser(name string, mechanism int8) error {
	switch {
	case name == "":
		return kafka.Errorf(kerr.UnacceptableCredential, "Username must not be empty")
	case !scram.Mechanism(mechanism).IsKnown():
		return kafka.Errorf(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}
