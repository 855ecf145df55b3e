package sasl

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	krbclient "github.com/jcmturner/gokrb5/v8/client"
	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	franz "github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/internal/base/locked"
)

// kerberosClient is the GSSAPI client. It obtains tickets with a keytab if one is configured, and otherwise with the
// ticket cache that kinit writes.
type kerberosClient struct {
	options                           *Options
	conf                              *krbconfig.Config
	service, principal, keytab, cache string
	tickets                           locked.Map[string, *renewer[ticket]] // The key is a node's host name.
}

// ticket is a Kerberos ticket with its session key and client principal.
type ticket struct {
	messages.Ticket
	key         types.EncryptionKey
	client      types.PrincipalName
	clientRealm string
}

func ticketOf(reply *messages.KDCRepFields) ticket {
	return ticket{reply.Ticket, reply.DecryptedEncPart.Key, reply.CName, reply.CRealm}
}

func openKerberosClient(o *Options, entry map[string]string) (Client, error) {
	c := &kerberosClient{
		options:   o,
		service:   cmp.Or(entry["serviceName"], o.Kerberos.ServiceName),
		principal: entry["principal"],
		keytab:    entry["keyTab"],
		cache:     cmp.Or(entry["ticketCache"], o.Kerberos.TicketCache, "/tmp/krb5cc_"+strconv.Itoa(os.Getuid())),
	}
	switch {
	case c.service == "":
		return nil, errors.New(
			"GSSAPI needs the service name of the nodes' principals: set sasl.kerberos.service.name, usually to kafka")
	case c.keytab != "" && c.principal == "", c.keytab == "" && o.Files != nil:
		return nil, o.missingOptionsError(
			"a keytab and a principal",
			`useKeyTab=true keyTab="..." principal="NAME@REALM"`,
		)
	}
	var err error
	c.conf, err = readKrb5Conf(o.Kerberos.ConfFile)
	return c, err
}

func (*kerberosClient) Name() string { return GSSAPI }

func (c *kerberosClient) Authenticate(ctx context.Context, address string) (franz.Session, []byte, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	host = strings.ToLower(host)
	tickets, _ := c.tickets.LoadOrStore(host,
		&renewer[ticket]{retry: c.options.Retry, fetch: func() (l lease[ticket], err error) {
			err = catchPanic(func() error {
				l, err = c.fetch(host)
				return err
			})
			return l, err
		}})
	t, err := tickets.get(ctx, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("get a ticket for %s/%s: %w", c.service, host, err)
	}
	return t.startLogin()
}

// startLogin returns the session and the first message of a GSSAPI login. It does not request an AP-REP, because the
// signed security layer offer already proves that the server has the key.
func (t *ticket) startLogin() (franz.Session, []byte, error) {
	auth, err := types.NewAuthenticator(t.clientRealm, t.client)
	if err != nil {
		return nil, nil, err
	}
	if err := auth.GenerateSeqNumberAndSubKey(t.key.KeyType, len(t.key.KeyValue)); err != nil {
		return nil, nil, err
	}
	// Keep the sequence number below 2^30, because some Kerberos implementations treat it as signed.
	auth.SeqNumber &= 1<<30 - 1
	noBinding := [20]byte{16} // This is an empty channel binding (RFC 4121, section 4.1.1).
	auth.Cksum = types.Checksum{
		CksumType: chksumtype.GSSAPI,
		Checksum:  binary.LittleEndian.AppendUint32(noBinding[:], gssapi.ContextFlagInteg),
	}
	req, err := messages.NewAPReq(t.Ticket, t.key, auth)
	if err != nil {
		return nil, nil, err
	}
	message, err := req.Marshal()
	shared := gssContext{auth.SubKey, uint32(auth.SeqNumber)}
	return challenge(func(offer []byte) (bool, []byte, error) {
		if err := shared.verify(acceptor, offer); err != nil {
			return false, nil, err
		}
		choice, err := shared.sign(initiator)
		return true, choice, err
	}), gssToken(gssRequest, message), err
}

// fetch requests a service ticket for the node on host from the KDC. The host may belong to another realm.
func (c *kerberosClient) fetch(host string) (lease[ticket], error) {
	login := c.loginByKeytab
	if c.keytab == "" {
		login = c.loginByCache
	}
	client, tgt, err := login()
	if err != nil {
		return lease[ticket]{}, err
	}
	defer client.Destroy()
	realm := cmp.Or(c.conf.ResolveRealm(host), tgt.clientRealm)
	if realm != tgt.clientRealm {
		_, reply, err := client.TGSREQGenerateAndExchange(grantingService(realm), tgt.clientRealm, tgt.Ticket,
			tgt.key, false)
		if err != nil {
			return lease[ticket]{}, err
		}
		tgt = ticketOf(&reply.KDCRepFields)
	}
	service := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, c.service+"/"+host)
	_, reply, err := client.TGSREQGenerateAndExchange(service, realm, tgt.Ticket, tgt.key, false)
	return leaseUntil(ticketOf(&reply.KDCRepFields), reply.DecryptedEncPart.EndTime,
		c.options.Kerberos.RenewWindowFactor), err
}

func grantingService(realm string) types.PrincipalName {
	return types.NewPrincipalName(nametype.KRB_NT_SRV_INST, "krbtgt/"+realm)
}

func (c *kerberosClient) loginByKeytab() (*krbclient.Client, ticket, error) {
	keys, err := readKeytab(c.keytab, c.options.readFile)
	if err != nil {
		return nil, ticket{}, err
	}
	name, realm := types.ParseSPNString(c.principal)
	realm = cmp.Or(realm, c.conf.LibDefaults.DefaultRealm)
	// Disable the Kerberos pre-authentication type PA-FX-FAST, which Active Directory does not support.
	client := krbclient.NewWithKeytab(name.PrincipalNameString(), realm, keys, c.conf, krbclient.DisablePAFXFAST(true))
	req, err := messages.NewASReqForTGT(realm, c.conf, name)
	if err != nil {
		return nil, ticket{}, err
	}
	// gokrb5 would send an empty list of pre-authentication data. RFC 4120 forbids that, and ApacheDS rejects it.
	req.PAData = nil
	reply, err := client.ASExchange(realm, req, 0)
	return client, ticketOf(&reply.KDCRepFields), err
}

func (c *kerberosClient) loginByCache() (*krbclient.Client, ticket, error) {
	var cache credentials.CCache
	data, err := c.options.readFile(strings.TrimPrefix(c.cache, "FILE:"))
	if err == nil {
		err = cache.Unmarshal(data)
	}
	entry, ok := cache.GetEntry(grantingService(cache.GetClientRealm()))
	if err != nil || !ok {
		return nil, ticket{}, fmt.Errorf(
			"there is no ticket in %s: run kinit with KRB5CCNAME=FILE:..., or name a keyTab in %s",
			c.cache, c.options.key("sasl.jaas.config"))
	}
	t := ticket{key: entry.Key, client: cache.GetClientPrincipalName(), clientRealm: cache.GetClientRealm()}
	if err := t.Unmarshal(entry.Ticket); err != nil {
		return nil, ticket{}, err
	}
	client, err := krbclient.NewFromCCache(&cache, c.conf)
	return client, t, err
}
