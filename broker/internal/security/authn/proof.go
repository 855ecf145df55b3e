package authn

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/security/sasl"
	"moldau.dev/moldau/internal/security/scram"
	"moldau.dev/moldau/internal/security/ssl"
)

// maxProofChainBytes limits the certificates of a Proof, which outlives its connection.
const maxProofChainBytes = 16 << 10

// maxChainLength limits the certificates of a client that logs in over HTTPS.
const maxChainLength = 8

// chainRecheckInterval bounds how long a Proof outlives a CA certificate of its chain.
const chainRecheckInterval = 30 * time.Second

// Proof records how a client has authenticated. With it, any broker can tell whether the client's credential is still
// valid, also after the connection has closed. It contains nothing with which a client could log in.
type Proof struct {
	Principal string `json:"principal"`
	Listener  string `json:"listener"`
	// Mechanism is the SASL mechanism. It is empty if the certificate has determined the principal.
	Mechanism string `json:"mechanism,omitempty"`
	// Expires is when the credential or its SASL session ends. It is zero if neither does.
	Expires time.Time `json:"expires,omitzero"`
	// PasswordHash is the SHA-256 hash of the stored key, after a login with a SCRAM password.
	PasswordHash []byte `json:"passwordHash,omitempty"`
	// DelegationToken is the ID of the delegation token, after a login with one.
	DelegationToken string `json:"delegationToken,omitempty"`
	// Chain holds the client's certificates in DER format, starting with its own.
	Chain []byte `json:"chain,omitempty"`
}

// LimitTo makes the proof expire at the given time, unless it expires earlier.
func (p *Proof) LimitTo(end time.Time) {
	if p.Expires.IsZero() || end.Before(p.Expires) {
		p.Expires = end
	}
}

func (p *Proof) setChain(chain []*x509.Certificate) error {
	for _, certificate := range chain {
		p.Chain = append(p.Chain, certificate.Raw...)
	}
	if len(p.Chain) > maxProofChainBytes {
		return fmt.Errorf("the client's certificate chain has more than %d bytes: remove unneeded certificates from it",
			maxProofChainBytes)
	}
	if len(chain) > 0 {
		p.LimitTo(chain[0].NotAfter)
	}
	return nil
}

// ProofOf returns the proof of a connection's login. It fails for an anonymous client, and for a connection that has
// logged in with a ticket, because one proof could otherwise be traded for another without end. Only a handler of the
// connection may call it.
func ProofOf(conn *network.Conn) (Proof, error) {
	p := Proof{Principal: conn.Principal(), Listener: conn.Listener}
	if p.Principal == anonymous {
		return Proof{}, fmt.Errorf("the client has not logged in on the listener %s: connect with SASL or with a "+
			"client certificate", conn.Listener)
	}
	if c, ok := conn.Handler().(*conversation); ok && c.mechanism != nil {
		if c.mechanism.isTicket() {
			return Proof{}, errors.New("the connection belongs to an HTTP service: connect with your own credentials")
		}
		p.Mechanism = c.mechanism.name
		p.Expires = c.expires
		if !c.kerberosEnds.IsZero() {
			p.LimitTo(c.kerberosEnds)
		}
		if c.session != nil {
			p.DelegationToken = c.session.TokenID
			p.PasswordHash = hashOf(c.session.StoredKey)
		}
	}
	err := p.setChain(conn.Certificates())
	return p, err
}

// ProofOfCertificate returns the proof of a client that has presented a certificate on another port, if an SSL listener
// accepts the certificate. The caller must have checked that the client has the private key.
func (all *Logins) ProofOfCertificate(listener string, chain []*x509.Certificate) (Proof, error) {
	if err := checkChainCost(chain); err != nil {
		return Proof{}, err
	}
	stores := all.o.TLS(listener)
	if err := stores.CheckClient(chain); err != nil {
		return Proof{}, errors.New(ssl.Hint(err))
	}
	principal, err := stores.Principal(tls.ConnectionState{PeerCertificates: chain})
	if err != nil {
		return Proof{}, err
	}
	// A reverse proxy that has been given the node's key store must not lend the node's permissions to its clients.
	own, _ := stores.Principal(tls.ConnectionState{PeerCertificates: stores.KeyStoreCertificates()})
	if principal == own || principal == anonymous {
		return Proof{}, fmt.Errorf("%s cannot log in with a certificate over HTTPS, because it is the principal of "+
			"the nodes or of anonymous clients: use another certificate, or 'moldau login token'", principal)
	}
	p := Proof{Principal: principal, Listener: listener}
	err = p.setChain(chain)
	return p, err
}

// checkChainCost rejects a chain that is expensive to verify. A client without a login can cause a verification with
// each HTTP request, and a few CA certificates with the same subject already cost a hundred signature checks.
func checkChainCost(chain []*x509.Certificate) error {
	subjects := map[string]bool{}
	for _, authority := range chain[1:] {
		subjects[string(authority.RawSubject)] = true
	}
	if len(chain) > maxChainLength || len(subjects) < len(chain)-1 {
		return fmt.Errorf("its chain has more than %d certificates, or repeats a CA: remove unneeded certificates "+
			"from it, or use 'moldau login token'", maxChainLength)
	}
	return nil
}

func hashOf(storedKey []byte) []byte {
	if storedKey == nil {
		return nil
	}
	hash := sha256.Sum256(storedKey)
	return hash[:]
}

// Checker returns a function that returns an error if the credential of a proof has expired or has been revoked. It
// judges by this node's metadata and trust stores. The function is cheap, and safe for concurrent use.
func (all *Logins) Checker(p Proof) func() error {
	var mu sync.Mutex // mu guards the variables below, which cache the slow verification of the certificates.
	var verifiedWith *ssl.Context
	var verifiedAt time.Time
	return func() error {
		if err := all.checkCredential(p); err != nil || p.Chain == nil {
			return err
		}
		stores := all.o.TLS(p.Listener)
		mu.Lock()
		defer mu.Unlock()
		if stores != nil && stores == verifiedWith && time.Since(verifiedAt) < chainRecheckInterval {
			return nil
		}
		if err := checkChain(p, stores); err != nil {
			return err
		}
		verifiedWith = stores
		verifiedAt = time.Now()
		return nil
	}
}

func (all *Logins) checkCredential(p Proof) error {
	user := strings.TrimPrefix(p.Principal, "User:")
	switch {
	case !p.Expires.IsZero() && !time.Now().Before(p.Expires):
		return errors.New("it has expired")
	case p.DelegationToken != "":
		token := all.o.Image().DelegationToken(p.DelegationToken)
		if token == nil || token.ExpirationTimestamp <= time.Now().UnixMilli() {
			return errors.New("its delegation token has expired")
		}
	case p.PasswordHash != nil:
		mechanism, _ := scram.Parse(p.Mechanism) // Only SCRAM has a stored key.
		current := all.o.Image().ScramCredential(int8(mechanism), user)
		if current == nil || !bytes.Equal(hashOf(current.StoredKey), p.PasswordHash) {
			return errors.New("the user's password has been changed or deleted")
		}
	case p.Mechanism == sasl.Plain && !all.HasPlainUser(user):
		return errors.New("this node's configuration does not have the user")
	}
	return nil
}

func checkChain(p Proof, stores *ssl.Context) error {
	if stores == nil {
		return fmt.Errorf("this node has no TLS listener %s to check the certificate: use another node", p.Listener)
	}
	chain, err := x509.ParseCertificates(p.Chain)
	if err != nil {
		return err
	}
	return stores.CheckClient(chain)
}
