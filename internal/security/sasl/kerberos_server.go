package sasl

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"moldau.dev/moldau/internal/base/atomicptr"
)

// maxTokenSize limits the bytes that gokrb5 parses for an unauthenticated client. Active Directory issues the largest
// tickets, and Windows limits its tokens to 65,535 bytes.
//
// Differs from Kafka: Moldau rejects a Kerberos token of more than 64 KiB, to limit what it parses before the login.
// Kafka applies only sasl.server.max.receive.size.
const maxTokenSize = 64 << 10

// kerberosServer verifies Kerberos tickets with a keytab. It never contacts the KDC.
type kerberosServer struct {
	// keytab is the path of the keytab. The file is read for each login, so keys can be rotated without a restart.
	keytab string
	// principal is the service principal that tickets must be issued for. If it is nil, any principal in the keytab is
	// accepted.
	principal    *types.PrincipalName
	defaultRealm string
	rules        []nameRule
	skew         time.Duration
	seen         *ReplayCache
}

func openKerberosServer(o *Options, entry map[string]string) (Server, error) {
	if entry["keyTab"] == "" || entry["principal"] == "" {
		return nil, fmt.Errorf("%w or name other mechanisms in sasl.enabled.mechanisms",
			o.missingOptionsError("the node's key",
				`useKeyTab=true storeKey=true keyTab="..." principal="kafka/HOST@REALM"`))
	}
	name, realm := types.ParseSPNString(entry["principal"])
	s := &kerberosServer{
		keytab:       entry["keyTab"],
		defaultRealm: realm,
		skew:         5 * time.Minute,
		seen:         cmp.Or(o.ReplayCache, new(ReplayCache)),
	}
	conf, err := readKrb5Conf(o.Kerberos.ConfFile)
	if err == nil {
		s.defaultRealm = cmp.Or(conf.LibDefaults.DefaultRealm, realm)
		s.skew = conf.LibDefaults.Clockskew
	} else if realm == "" || !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if s.rules, err = parseNameRules(o.Kerberos.Rules); err != nil {
		return nil, fmt.Errorf("sasl.kerberos.principal.to.local.rules: %w", err)
	}
	keys, err := readKeytab(s.keytab, readServerFile)
	if err != nil || entry["principal"] == "*" {
		return s, err
	}
	s.principal = &name
	for _, e := range keys.Entries {
		if slices.Equal(e.Principal.Components, name.NameString) {
			return s, nil
		}
	}
	return nil, fmt.Errorf("%s has no key for %s: list its principals with klist -k", s.keytab, entry["principal"])
}

func (s *kerberosServer) Begin(client netip.Addr) Exchange {
	var accepted *acceptedTicket
	return func(_ context.Context, message []byte) Step {
		if accepted == nil {
			var rejection *Rejection
			accepted, rejection = s.accept(message, client)
			if rejection != nil {
				return Step{Rejection: rejection}
			}
		}
		if len(accepted.responses) > 0 {
			resp := accepted.responses[0]
			accepted.responses = accepted.responses[1:]
			return Step{Response: resp}
		}
		if err := catchPanic(func() error { return accepted.verify(initiator, message) }); err != nil {
			return Step{
				Rejection: &Rejection{
					User:   accepted.user,
					Reason: err.Error(),
					Hint:   "configure the client for authentication only (qop auth), and use SASL_SSL for encryption",
				},
			}
		}
		identity := identityOf(accepted.user)
		identity.KerberosEnds = accepted.ends
		return Step{Identity: identity}
	}
}

// acceptedTicket is the state of a login whose ticket has been verified. responses holds the messages that are still to
// be sent to the client.
type acceptedTicket struct {
	gssContext
	user      string
	ends      time.Time
	responses [][]byte
}

func (s *kerberosServer) accept(token []byte, client netip.Addr) (*acceptedTicket, *Rejection) {
	if len(token) > maxTokenSize {
		return nil, &Rejection{
			Reason: fmt.Sprintf("the Kerberos token has %d bytes, but the limit is %d", len(token), maxTokenSize),
			Hint:   "reduce the authorization data in the ticket, such as the user's groups in Active Directory",
		}
	}
	var req messages.APReq
	message, ok := openGSSToken(gssRequest, token)
	if !ok || catchPanic(func() error { return req.Unmarshal(message) }) != nil {
		return nil, rejectMalformed(GSSAPI).Rejection
	}
	if err := catchPanic(func() error { return s.verify(&req, client) }); err != nil {
		return nil, &Rejection{
			Reason: fmt.Sprintf("the ticket for %.200s@%.100s was rejected: %.500v",
				req.Ticket.SName.PrincipalNameString(), req.Ticket.Realm, err),
			Hint: "check that this is the node's principal, that " + s.keytab +
				" has its newest key (kvno, klist -k), and that the clocks are synchronized; then run kinit again",
		}
	}
	// Take the principal from the ticket, because the client can put any realm into the authenticator.
	ticket := &req.Ticket.DecryptedEncPart
	principal := ticket.CName.PrincipalNameString() + "@" + ticket.CRealm
	created := req.Authenticator.CTime.Add(time.Duration(req.Authenticator.Cusec) * time.Microsecond)
	if s.seen.isTooOld(created) {
		return nil, &Rejection{
			User:   principal,
			Reason: "the login began before this node started, so it could be a replay of an earlier one",
			Hint:   "synchronize the clocks of the client and the node, or use SASL_SSL on all listeners",
		}
	}
	if !s.seen.add(req.EncryptedAuthenticator.Cipher, 2*s.skew) {
		return nil, &Rejection{
			User:   principal,
			Reason: "the login is a replay of an earlier one",
			Hint:   "check the network for eavesdropping, and use SASL_SSL",
		}
	}
	accepted := &acceptedTicket{gssContext: gssContext{ticket.Key, uint32(req.Authenticator.SeqNumber)}}
	accepted.ends = ticket.EndTime
	if accepted.user, ok = localName(s.rules, ticket.CName.NameString, ticket.CRealm, s.defaultRealm); !ok {
		return nil, &Rejection{
			User:   principal,
			Reason: "no rule maps the principal to a name without / and @",
			Hint:   "add a rule to sasl.kerberos.principal.to.local.rules",
		}
	}
	if err := catchPanic(func() error { return accepted.prepareResponses(&req) }); err != nil {
		return nil, &Rejection{
			User:   principal,
			Reason: err.Error(),
			Hint:   "give the principals AES keys, and permit AES in the client's krb5.conf",
		}
	}
	return accepted, nil
}

func (s *kerberosServer) verify(req *messages.APReq, client netip.Addr) error {
	keys, err := readKeytab(s.keytab, readServerFile)
	if err != nil {
		return err
	}
	if ok, err := req.Verify(keys, s.skew, types.HostAddressFromNetIP(client.AsSlice()), s.principal); !ok {
		return cmp.Or(err, errors.New("the ticket is invalid"))
	}
	return nil
}

// prepareResponses queues an AP-REP if the client requested mutual authentication, and then the security layer offer.
func (accepted *acceptedTicket) prepareResponses(req *messages.APReq) error {
	auth := &req.Authenticator
	if req.APOptions.At(flags.APOptionMutualRequired) == 1 {
		part, err := asn1.Marshal(messages.EncAPRepPart{
			CTime:          auth.CTime,
			Cusec:          auth.Cusec,
			SequenceNumber: int64(accepted.sequence),
		})
		if err != nil {
			return err
		}
		sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), accepted.key,
			keyusage.AP_REP_ENCPART, 0)
		if err != nil {
			return err
		}
		reply, err := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
		if err != nil {
			return err
		}
		accepted.responses = append(accepted.responses,
			gssToken(gssReply, asn1tools.AddASNAppTag(reply, asnAppTag.APREP)))
	}
	if len(auth.SubKey.KeyValue) > 0 {
		accepted.key = auth.SubKey
	}
	offer, err := accepted.sign(acceptor)
	accepted.responses = append(accepted.responses, offer)
	return err
}

// maxReplays limits the entries in each of the two maps that a ReplayCache rotates. Only valid tickets are recorded. If
// more than 400 arrive per second for several minutes, the oldest entries are evicted early.
const maxReplays = 1 << 18

// ReplayCache remembers Kerberos authenticators for as long as they are valid, in order to detect replays (RFC 4120,
// section 3.2.3). The zero value is an empty cache. It is safe for concurrent use.
type ReplayCache struct {
	notBefore atomicptr.Of[time.Time]

	mu           sync.Mutex // mu guards the fields below.
	newer, older map[[16]byte]bool
	since        time.Time // since is when the replay cache last rotated its two maps of authenticators.
}

// RejectBefore rejects all authenticators that are older than start. Pass the start of the process, because the cache
// does not know the authenticators that an earlier process has accepted.
func (r *ReplayCache) RejectBefore(start time.Time) { atomicptr.Store(&r.notBefore, &start) }

func (r *ReplayCache) isTooOld(created time.Time) bool {
	start := atomicptr.Load(&r.notBefore)
	return start != nil && created.Before(*start)
}

// add records an authenticator and reports whether it was not in the cache before.
func (r *ReplayCache) add(authenticator []byte, keep time.Duration) bool {
	sum := sha256.Sum256(authenticator)
	key := [16]byte(sum[:])
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer[key] || r.older[key] {
		return false
	}
	if time.Since(r.since) > keep || len(r.newer) >= maxReplays {
		r.newer, r.older, r.since = map[[16]byte]bool{}, r.newer, time.Now()
	}
	r.newer[key] = true
	return true
}
