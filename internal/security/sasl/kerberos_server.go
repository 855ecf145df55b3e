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
)

// kerberosServer takes tickets. It never asks the KDC.
type kerberosServer struct {
	// keytab is read for each login, so that keys can change under way.
	keytab string
	// principal is whom tickets have to be for; nil is anybody in the keytab.
	principal    *types.PrincipalName
	defaultRealm string
	rules        []nameRule
	skew         time.Duration
	seen         *Replays
}

func openKerberosServer(o *Options, entry map[string]string) (Server, error) {
	if entry["keyTab"] == "" || entry["principal"] == "" {
		return nil, fmt.Errorf("%w or name other mechanisms in sasl.enabled.mechanisms",
			o.missing("the node's key", `useKeyTab=true storeKey=true keyTab="..." principal="kafka/HOST@REALM"`))
	}
	name, realm := types.ParseSPNString(entry["principal"])
	s := &kerberosServer{keytab: entry["keyTab"], defaultRealm: realm, skew: 5 * time.Minute, seen: cmp.Or(o.Replays, new(Replays))}
	conf, err := readKrb5Conf(o.Kerberos.ConfFile)
	if err == nil {
		s.defaultRealm, s.skew = cmp.Or(conf.LibDefaults.DefaultRealm, realm), conf.LibDefaults.Clockskew
	} else if realm == "" || !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if s.rules, err = parseNameRules(o.Kerberos.Rules); err != nil {
		return nil, fmt.Errorf("sasl.kerberos.principal.to.local.rules: %w", err)
	}
	keys, err := readKeytab(s.keytab)
	if err != nil || entry["principal"] == "*" {
		return s, err
	}
	s.principal = &name
	for _, e := range keys.Entries {
		if slices.Equal(e.Principal.Components, name.NameString) {
			return s, nil
		}
	}
	return nil, fmt.Errorf("%s has no key of %s: klist -k shows whose it has", s.keytab, entry["principal"])
}

func (s *kerberosServer) Begin(client netip.Addr) Exchange {
	var in *admission
	return func(_ context.Context, message []byte) Step {
		if in == nil {
			var refusal *Refusal
			if in, refusal = s.admit(message, client); refusal != nil {
				return Step{Refusal: refusal}
			}
		}
		if len(in.answers) > 0 {
			answer := in.answers[0]
			in.answers = in.answers[1:]
			return Step{Answer: answer}
		}
		if err := in.verify(initiator, message); err != nil {
			return Step{Refusal: &Refusal{User: in.user, Reason: err.Error(), Hint: "have the client ask for authentication only (qop auth); SASL_SSL encrypts"}}
		}
		return Step{Identity: identityOf(in.user)}
	}
}

// admission is a ticket that has been taken, and what is left to say to its client.
type admission struct {
	gssContext
	user    string
	answers [][]byte
}

func (s *kerberosServer) admit(token []byte, client netip.Addr) (*admission, *Refusal) {
	var req messages.APReq
	message, ok := openGSSToken(gssRequest, token)
	if !ok || contained(func() error { return req.Unmarshal(message) }) != nil {
		return nil, malformed(GSSAPI).Refusal
	}
	if err := contained(func() error { return s.verify(&req, client) }); err != nil {
		return nil, &Refusal{
			Reason: fmt.Sprintf("the ticket for %.200s@%.100s is not taken: %.500v", req.Ticket.SName.PrincipalNameString(), req.Ticket.Realm, err),
			Hint:   "see that this is the node's principal, that " + s.keytab + " has its newest key (kvno, klist -k), and that the clocks agree; then kinit again",
		}
	}
	// The name is the ticket's: the realm in the authenticator is whatever the client likes.
	ticket := &req.Ticket.DecryptedEncPart
	principal := ticket.CName.PrincipalNameString() + "@" + ticket.CRealm
	if !s.seen.add(req.EncryptedAuthenticator.Cipher, 2*s.skew) {
		return nil, &Refusal{User: principal, Reason: "the login is a replay of an earlier one", Hint: "find out who listens on the network, and use SASL_SSL"}
	}
	in := &admission{gssContext: gssContext{ticket.Key, uint32(req.Authenticator.SeqNumber)}}
	if in.user, ok = localName(s.rules, ticket.CName.NameString, ticket.CRealm, s.defaultRealm); !ok {
		return nil, &Refusal{User: principal, Reason: "no rule makes a name without / and @ of the principal", Hint: "add one to sasl.kerberos.principal.to.local.rules"}
	}
	if err := contained(func() error { return in.answer(&req) }); err != nil {
		return nil, &Refusal{User: principal, Reason: err.Error(), Hint: "give the principals AES keys, and permit those in the client's krb5.conf"}
	}
	return in, nil
}

func (s *kerberosServer) verify(req *messages.APReq, client netip.Addr) error {
	keys, err := readKeytab(s.keytab)
	if err != nil {
		return err
	}
	if ok, err := req.Verify(keys, s.skew, types.HostAddressFromNetIP(client.AsSlice()), s.principal); !ok {
		return cmp.Or(err, errors.New("it does not hold"))
	}
	return nil
}

// answer makes AP-REP if the client wants it, and the offer.
func (in *admission) answer(req *messages.APReq) error {
	auth := &req.Authenticator
	if req.APOptions.At(flags.APOptionMutualRequired) == 1 {
		part, err := asn1.Marshal(messages.EncAPRepPart{CTime: auth.CTime, Cusec: auth.Cusec, SequenceNumber: int64(in.sequence)})
		if err != nil {
			return err
		}
		sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(part, asnAppTag.EncAPRepPart), in.key, keyusage.AP_REP_ENCPART, 0)
		if err != nil {
			return err
		}
		reply, err := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
		if err != nil {
			return err
		}
		in.answers = append(in.answers, gssToken(gssReply, asn1tools.AddASNAppTag(reply, asnAppTag.APREP)))
	}
	if len(auth.SubKey.KeyValue) > 0 {
		in.key = auth.SubKey
	}
	offer, err := in.sign(acceptor)
	in.answers = append(in.answers, offer)
	return err
}

// maxReplays bounds each half of Replays. Only real tickets count: with more than 400 of them in a
// second, for minutes, the oldest are forgotten early.
const maxReplays = 1 << 18

// Replays remembers authenticators for as long as they would be taken (RFC 4120, 3.2.3). The zero
// value has none. It is safe for concurrent use.
type Replays struct {
	mu           sync.Mutex // Guards the fields below.
	newer, older map[[16]byte]bool
	since        time.Time // Of newer.
}

// add reports whether the authenticator is new.
func (r *Replays) add(authenticator []byte, keep time.Duration) bool {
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
