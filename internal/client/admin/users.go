package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/security/scram"
)

// Credential describes the SCRAM password of a user for one mechanism. It contains no secret.
type Credential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

// ListUsers returns all SCRAM credentials, sorted by user and mechanism.
func (cl *Client) ListUsers(ctx context.Context) (_ []Credential, err error) {
	defer convertError(&err)
	all, err := readCredentials(ctx, cl.kgo)
	if err != nil {
		return nil, fmt.Errorf("list users: %w", err)
	}
	return all, nil
}

// readCredentials returns all SCRAM credentials, sorted by user and mechanism.
func readCredentials(ctx context.Context, from kmsg.Requestor) ([]Credential, error) {
	// Request all users with an empty list instead of null. If the list is null and the caller is not authorized,
	// Apache Kafka sends no response.
	req := kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{}}
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}
	all := []Credential{}
	for _, user := range resp.Results {
		for _, info := range user.CredentialInfos {
			all = append(all, Credential{user.User, scram.Mechanism(info.Mechanism).String(), info.Iterations})
		}
	}
	sorts.SortFunc(all, func(a, b Credential) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Mechanism, b.Mechanism))
	})
	return all, kerr.ErrorForCode(resp.ErrorCode)
}

// SetPasswordRequest sets the SCRAM password of one user.
type SetPasswordRequest struct {
	User, Password string
	// Mechanisms lists the mechanisms for which the password is set. If it is empty, all mechanisms are used.
	Mechanisms []scram.Mechanism
	// Iterations is between scram.MinIterations and scram.MaxIterations. Zero selects the minimum.
	Iterations int32
}

// SetPassword adds a user or changes a password, and waits until the brokers have the new credentials. Only a salted
// hash is sent to the cluster.
func (cl *Client) SetPassword(ctx context.Context, req SetPasswordRequest) (err error) {
	defer convertError(&err)
	if len(req.Mechanisms) == 0 {
		req.Mechanisms = scram.Mechanisms()
	}
	req.Iterations = cmp.Or(req.Iterations, scram.MinIterations)
	if req.Iterations < scram.MinIterations || req.Iterations > scram.MaxIterations {
		return invalidf("%d iterations: want from %d to %d", req.Iterations, scram.MinIterations, scram.MaxIterations)
	}
	user := req.User
	if req.Password == "" {
		return withHint(invalidf("the password is empty"), "write it to standard input, or use --generate")
	}
	var last Credential
	for _, m := range req.Mechanisms {
		set := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name:       user,
			Mechanism:  int8(m),
			Iterations: req.Iterations,
			Salt:       scram.NewSalt(),
		}
		if set.SaltedPassword, err = m.SaltedPassword(req.Password, set.Salt, set.Iterations); err == nil {
			err = cl.alterCredential(ctx, kmsg.AlterUserSCRAMCredentialsRequest{
				Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{set},
			})
		}
		if err != nil {
			return fmt.Errorf("set the password of %q for %v: %w", user, m, err)
		}
		last = Credential{user, m.String(), req.Iterations}
	}
	awaitAllBrokers(ctx, cl, readCredentials, func(all []Credential) bool { return slices.Contains(all, last) })
	// Warn if the user keeps an old password for another SCRAM mechanism. The warning is optional, so ignore a failure.
	all, _ := readCredentials(ctx, cl.kgo)
	for _, c := range all {
		if m, _ := scram.Parse(c.Mechanism); c.User == user && !slices.Contains(req.Mechanisms, m) {
			cl.warnf("%s keeps the password for %v; 'moldau users delete --mechanism %[2]v' deletes it", user, m)
		}
	}
	return nil
}

// HasPassword reports whether password is the user's current password for a mechanism. It needs the same permission as
// SetPassword. The error matches rpc.ErrUnsupported if the controller is Apache Kafka's.
func (cl *Client) HasPassword(
	ctx context.Context, user string, m scram.Mechanism, password string,
) (_ bool, err error) {
	defer convertError(&err)
	guess := operations.PasswordGuess{User: user, Mechanism: int8(m)}
	verdict, err := call(ctx, cl, operations.CheckPassword, guess)
	if err != nil {
		return false, err
	}
	credential, err := m.Derive(password, verdict.Salt, min(verdict.Iterations, scram.MaxIterations))
	if err != nil {
		return false, err
	}
	guess.StoredKey = credential.StoredKey
	verdict, err = call(ctx, cl, operations.CheckPassword, guess)
	return verdict.Matches, err
}

// alterCredential sends an AlterUserScramCredentials request for a single credential. Changes are not batched, because
// a request may name each user only once.
func (cl *Client) alterCredential(ctx context.Context, req kmsg.AlterUserSCRAMCredentialsRequest) error {
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return err
	}
	if len(resp.Results) != 1 {
		return fmt.Errorf("the cluster responded with %d results for one user", len(resp.Results))
	}
	return client.ExplainCode(resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}

// DeleteUsersRequest selects SCRAM credentials.
type DeleteUsersRequest struct {
	Selection
	// Mechanisms, if not empty, lists the SCRAM mechanisms whose credentials are deleted.
	Mechanisms []scram.Mechanism
}

// DeletedCredential is the planned or actual outcome of deleting a credential.
type DeletedCredential struct {
	Credential
	Status string  `json:"status"`
	Error  *string `json:"error,omitempty"`
}

// PlanDeleteUsers returns the credentials that the request selects, sorted by user and mechanism.
func (cl *Client) PlanDeleteUsers(ctx context.Context, req DeleteUsersRequest) (_ *Plan[DeletedCredential], err error) {
	defer convertError(&err)
	all, err := cl.ListUsers(ctx)
	if err != nil {
		return nil, err
	}
	byUser := map[string][]Credential{}
	for _, c := range all {
		if m, _ := scram.Parse(c.Mechanism); !excludes(req.Mechanisms, m) {
			byUser[c.User] = append(byUser[c.User], c)
		}
	}
	users, failed, err := req.resolve(sorts.SortedKeys(byUser), "user")
	if err != nil {
		return nil, err
	}
	plan := &Plan[DeletedCredential]{Items: []DeletedCredential{}, failed: failed}
	for _, user := range users {
		for _, c := range byUser[user] {
			plan.Items = append(plan.Items, DeletedCredential{Credential: c, Status: "would be deleted"})
		}
	}
	return plan, nil
}

// DeleteUsers deletes the credentials of the plan, and waits until the brokers have dropped them. It returns
// plan.Err().
func (cl *Client) DeleteUsers(ctx context.Context, plan *Plan[DeletedCredential]) (err error) {
	defer convertError(&err)
	for i := range plan.Items {
		item := &plan.Items[i]
		m, _ := scram.Parse(item.Mechanism)
		deletions := []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: item.User, Mechanism: int8(m)}}
		if err := cl.alterCredential(ctx, kmsg.AlterUserSCRAMCredentialsRequest{Deletions: deletions}); err != nil {
			item.Status = StatusFailed
			item.Error = errorText(err)
			plan.failed.add(err, "delete user %q", item.User)
			continue
		}
		awaitAllBrokers(ctx, cl, readCredentials, func(all []Credential) bool {
			return !slices.Contains(all, item.Credential)
		})
		item.Status = "deleted"
	}
	return plan.Err()
}
