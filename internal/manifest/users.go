package manifest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/security/scram"
)

var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

func (p *parser) user(e entry) User {
	u := User{at: e.at}
	var passwordFile string
	valid := p.mapping(e, fields{
		"name":         p.text(&u.Name),
		"mechanism":    p.choice(&u.Mechanism, scram.SHA256.String(), scram.SHA512.String()),
		"iterations":   p.number(&u.Iterations, scram.MinIterations, scram.MaxIterations),
		"passwordEnv":  p.text(&u.PasswordEnv),
		"passwordFile": p.text(&passwordFile),
	})
	switch {
	case !valid:
		return u
	case u.Name == "":
		p.addf(e.at, "the user has no name")
		return u
	case strings.HasPrefix(u.Name, "User:"):
		p.addf(e.at, "the user that ACLs call %s has the name %s", u.Name, strings.TrimPrefix(u.Name, "User:"))
	case u.PasswordEnv != "" && passwordFile != "":
		p.addf(e.at, "user %s has both passwordEnv and passwordFile: remove one of them", u.Name)
	case passwordFile != "":
		u.password = p.readPassword(u, passwordFile)
	case variableName.MatchString(u.PasswordEnv):
		u.password = p.env.Getenv(u.PasswordEnv)
	case u.PasswordEnv != "":
		p.addf(e.at, "passwordEnv of user %s must be the name of an environment variable, without a $", u.Name)
	}
	for _, id := range u.credentials() {
		if !p.declare(id.String(), e.at) {
			break
		}
	}
	return u
}

// readPassword returns the content of a password file without its final line break.
func (p *parser) readPassword(u User, path string) string {
	text, err := p.readFile(path)
	password := strings.TrimRight(text, "\r\n")
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err // Omit the path, because it is the password itself if the user has misread the key.
	}
	if err != nil {
		p.addf(u.at, "read the passwordFile of user %s: %w", u.Name, err)
	} else if password == "" || strings.Contains(password, "\n") {
		p.addf(u.at, "the passwordFile of user %s must contain one line with the password", u.Name)
	}
	return password
}

// credentialID identifies the credential of a user for one mechanism.
type credentialID struct {
	user      string
	mechanism scram.Mechanism
}

func (id credentialID) String() string { return fmt.Sprintf("user %s (%v)", id.user, id.mechanism) }

func (u User) credentials() []credentialID {
	if m, ok := scram.Parse(u.Mechanism); ok {
		return []credentialID{{u.Name, m}}
	}
	return []credentialID{{u.Name, scram.SHA256}, {u.Name, scram.SHA512}}
}

// credentialState describes an existing credential.
type credentialState struct {
	iterations int
	password   comparison
}

// comparison is the result of comparing the manifest's password with a credential.
type comparison int

const (
	notCompared comparison = iota
	samePassword
	otherPassword
)

func (c *Cluster) readUsers(ctx context.Context, s *state) error {
	credentials, err := c.Admin.ListUsers(ctx)
	s.users = map[credentialID]*credentialState{}
	for _, credential := range credentials {
		if m, ok := scram.Parse(credential.Mechanism); ok {
			s.users[credentialID{credential.User, m}] = &credentialState{iterations: int(credential.Iterations)}
		}
	}
	return err
}

// comparePasswords compares the passwords of users with their existing credentials. It compares nothing if the
// controller is Apache Kafka's, or if the caller may not change passwords.
func (c *Cluster) comparePasswords(ctx context.Context, s *state, users []User) error {
	for _, u := range users {
		for _, id := range u.credentials() {
			have := s.users[id]
			if have == nil || u.password == "" {
				continue
			}
			c.progressf("comparing the password of %v", id)
			switch same, err := c.Admin.HasPassword(ctx, id.user, id.mechanism, u.password); {
			case isAny(err, rpc.ErrUnsupported, admin.ErrUnauthorized):
				return nil
			case err != nil:
				return fmt.Errorf("compare the password of %v: %w", id, err)
			case same:
				have.password = samePassword
			default:
				have.password = otherPassword
			}
		}
	}
	return nil
}

// credentialIDs returns the existing credentials, sorted by user and mechanism.
func (s *state) credentialIDs() []credentialID {
	return sorts.SortedKeysFunc(s.users, func(a, b credentialID) int {
		return cmp.Or(cmp.Compare(a.user, b.user), cmp.Compare(a.mechanism, b.mechanism))
	})
}

func (d *differ) users() {
	declared := map[credentialID]bool{}
	var unset, uncompared []string
	for _, u := range d.want.Users {
		d.user(u)
		for _, id := range u.credentials() {
			declared[id] = true
			switch have := d.have.users[id]; {
			case have == nil:
			case u.password == "" && u.PasswordEnv != "":
				unset = append(unset, u.PasswordEnv)
			case u.password != "" && have.password == notCompared && !d.opts.ResetPasswords:
				uncompared = append(uncompared, u.Name)
			}
		}
	}
	if len(unset) > 0 {
		d.warnf("some users keep their passwords, because these environment variables are not set: %s",
			strings.Join(slices.Compact(unset), ", "))
	}
	if len(uncompared) > 0 {
		d.warnf("the passwords of these users cannot be compared, and are set only with --reset-passwords: %s",
			strings.Join(slices.Compact(uncompared), ", "))
	}
	if d.prunes(Users) {
		d.pruneUsers(declared)
	}
}

// user plans to set all credentials of a user if one of them is missing or differs.
func (d *differ) user(u User) {
	change := Change{Action: Create, Kind: Users, Resource: "user " + u.Name, at: u.at, phase: userPhase}
	op := setPassword{User: u.Name, Password: u.password, Iterations: int32(u.Iterations)}
	var oldPassword string
	var oldIterations int
	for _, id := range u.credentials() {
		op.Mechanisms = append(op.Mechanisms, id.mechanism)
		have := d.have.users[id]
		if have == nil {
			change.Details = append(change.Details, added("mechanism", id.mechanism))
			continue
		}
		change.Action = Update
		if u.Iterations == 0 {
			op.Iterations = max(op.Iterations, int32(have.iterations))
		} else if u.Iterations != have.iterations {
			oldIterations = have.iterations
		}
		if have.password == otherPassword {
			oldPassword = "(hidden)"
		} else if have.password == notCompared && u.password != "" && d.opts.ResetPasswords {
			oldPassword = "(unknown)"
		}
	}
	if oldIterations != 0 {
		change.Details = append(change.Details, changed("iterations", oldIterations, u.Iterations))
	}
	if oldPassword != "" {
		change.Details = append(change.Details, changed("password", oldPassword, "(new)"))
	}
	switch {
	case len(change.Details) == 0:
	case u.password != "":
		if d.opts.Caller == "User:"+u.Name {
			change.phase = ownPasswordPhase
		}
		change.op = op
		d.plan(change)
	case u.PasswordEnv != "":
		d.addf(u.at, "cannot %s user %s without a password", change.Action, u.Name)
		d.hint("set the environment variable %s", u.PasswordEnv)
	default:
		d.addf(u.at, "cannot %s user %s without a password", change.Action, u.Name)
		d.hint("add passwordEnv or passwordFile")
	}
}

func (d *differ) pruneUsers(declared map[credentialID]bool) {
	for _, id := range d.have.credentialIDs() {
		switch principal := "User:" + id.user; {
		case declared[id]:
		case principal == d.opts.Caller:
			d.warnf("%v is not pruned, because you are logged in as that user", id)
		case slices.Contains(d.have.policy.SuperUsers, principal) || d.have.mayActAsNode(principal):
			d.warnf("%v is not pruned, because it is a super user or has the permissions of a node", id)
		default:
			d.plan(Change{Action: Delete, Kind: Users, Resource: id.String(), phase: deletePhase, op: deleteUser(id)})
		}
	}
}

type setPassword admin.SetPasswordRequest

func (setPassword) validate(context.Context, *Cluster) error { return nil }

func (s setPassword) execute(ctx context.Context, c *Cluster) error {
	return c.Admin.SetPassword(ctx, admin.SetPasswordRequest(s))
}

type deleteUser credentialID

func (deleteUser) validate(context.Context, *Cluster) error { return nil }

func (u deleteUser) execute(ctx context.Context, c *Cluster) error {
	item := admin.DeletedCredential{Credential: admin.Credential{User: u.user, Mechanism: u.mechanism.String()}}
	return c.Admin.DeleteUsers(ctx, &admin.Plan[admin.DeletedCredential]{Items: []admin.DeletedCredential{item}})
}

func (e *exporter) users() {
	users := List[User]{}
	variables := variableNames{}
	for _, id := range e.have.credentialIDs() {
		u := User{Name: id.user, Mechanism: id.mechanism.String()}
		if iterations := e.have.users[id].iterations; iterations != scram.MinIterations {
			u.Iterations = iterations
		}
		if last := len(users) - 1; last >= 0 && users[last].Name == u.Name && users[last].Iterations == u.Iterations {
			users[last].Mechanism = ""
			continue
		}
		u.PasswordEnv = variables.assign("PASSWORD_", u.Name)
		users = append(users, u)
	}
	e.manifest.Users = users
}

// variableNames maps each environment variable that an export names to the owner of its secret.
type variableNames map[string]string

// assign returns the environment variable for the secret of an owner. Owners such as a-b and a.b get different
// variables, because they would otherwise share a secret.
func (v variableNames) assign(prefix, owner string) string {
	base := prefix + strings.Map(func(r rune) rune {
		isLetter := 'A' <= r && r <= 'Z'
		isDigit := '0' <= r && r <= '9'
		if isLetter || isDigit {
			return r
		}
		return '_'
	}, strings.ToUpper(owner))
	name := base
	for n := 2; cmp.Or(v[name], owner) != owner; n++ {
		name = fmt.Sprintf("%s_%d", base, n)
	}
	v[name] = owner
	return name
}
