package authn

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// settings returns the configuration of the Apache Kafka broker that the conversations in testdata were recorded from.
var settings = sync.OnceValues(func() (*config.Static, error) {
	overrides := []string{
		"listeners=PLAINTEXT://node:1,SASL://node:3,REAUTH://node:4",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT," +
			"REAUTH:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256,OAUTHBEARER",
		"listener.name.reauth.connections.max.reauth.ms=4000",
	}
	for _, prefix := range []string{"listener.name.sasl.", "listener.name.reauth."} {
		overrides = append(overrides,
			prefix+`plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required `+
				`user_bob="pw" user_carol="pw";`,
			prefix+`oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule `+
				`required unsecuredLoginStringClaim_sub=node;`)
	}
	static, _, err := config.Load(config.Sources{Overrides: overrides})
	return static, err
})

// fixture is a client connection to a SASL listener whose API handler sends an empty response to every request. Read
// its fields only after synctest.Wait.
type fixture struct {
	net.Conn
	t      *testing.T
	log    bytes.Buffer
	events []Event
	served int // served counts the requests other than ApiVersions that reached the API handler.
}

func connect(t *testing.T, listener string) *fixture {
	static, err := settings()
	if err != nil {
		t.Fatal(err)
	}
	w := &fixture{t: t}
	logger := slog.New(slog.NewTextHandler(&w.log, nil))
	logins, err := Open(Options{Config: static.Broker, Image: metadata.EmptyImage, Logger: logger, Observe: w.observe})
	if err != nil {
		t.Fatal(err)
	}
	w.log.Reset()
	server := network.New(network.Options{
		Handler:     w,
		WrapHandler: logins.WrapHandler,
		Limits:      network.DefaultLimits(),
		Logger:      logger,
	})
	simNet := simnet.New()
	l, _ := simNet.Host("node").Listen(t.Context(), "tcp", ":1")
	go server.Serve(l, listener)
	w.Conn, _ = simNet.Host("client").DialContext(t.Context(), "tcp", "node:1")
	t.Cleanup(func() {
		w.Close()
		server.Shutdown(context.Background())
	})
	return w
}

// observe records an authentication event. It sleeps if the connection's initial login failed, so that tests can check
// that a slow observer does not change the response time.
func (w *fixture) observe(e Event) {
	w.events = append(w.events, e)
	if e.Err != nil && !e.Reauthentication {
		time.Sleep(time.Millisecond)
	}
}

func (w *fixture) Handle(_ context.Context, r *network.Request) {
	var resp network.Response
	switch key := kmsg.Key(r.Header.Key); {
	case key == kmsg.ApiVersions:
		if bytes.Equal(r.Body, []byte("\x02x\x021\x00")) && r.Header.Version <= 5 {
			r.Conn.SetSoftware("x", "1")
		}
	case len(w.events) == 0 || w.events[len(w.events)-1].Err != nil || w.events[0].Principal != r.Conn.Principal():
		w.t.Errorf("%s of %s is served after %+v", key.Name(), r.Conn.Principal(), w.events)
	case key == kmsg.SASLHandshake:
		resp.Message = &kmsg.SASLHandshakeResponse{ErrorCode: 34}
	default:
		w.served++
	}
	r.Respond(resp)
}

func (w *fixture) read() ([]byte, error) {
	w.SetReadDeadline(time.Now().Add(time.Second))
	var size uint32
	if err := binary.Read(w, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(w, frame)
	return frame, err
}

// send writes all frames at once, and reads responses until the connection closes or a read times out.
func (w *fixture) send(stream ...[]byte) (responses int, closed bool) {
	go w.Write(slices.Concat(stream...))
	for ; ; responses++ {
		if _, err := w.read(); err != nil {
			synctest.Wait()
			return responses, !errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
}

func framed(b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }

func frameOf(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

func handshakeFrame(mechanism string) []byte {
	return frameOf(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
}

func plain(user, password string) []byte {
	return frameOf(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00" + user + "\x00" + password)})
}

var (
	bob     = slices.Concat(handshakeFrame("PLAIN"), plain("bob", "pw"))
	produce = frameOf(&kmsg.ProduceRequest{Version: 3, Acks: 1})
)

// conversations returns the lines of each recorded conversation in testdata.
func conversations(t testing.TB) (all [][]string) {
	text, err := os.ReadFile("testdata/conversations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range strings.Split(string(text), "\n= ")[1:] {
		all = append(all, strings.Split(strings.TrimSpace(one), "\n"))
	}
	return all
}

func TestSASLResponsesMatchApacheKafka(t *testing.T) {
	for _, lines := range conversations(t) {
		t.Run(lines[0], func(t *testing.T) { bubble.Test(t, func(t *testing.T) { replay(t, lines) }) })
	}
}

func replay(t *testing.T, lines []string) {
	// Connect lazily, so that the fake clock is first advanced to the time of the recorded SASL exchange.
	client := sync.OnceValue(func() *fixture { return connect(t, strings.Fields(lines[0])[0]) })
	for _, line := range lines[1:] {
		kind, value, _ := strings.Cut(line, " ")
		frame, _ := hex.DecodeString(value)
		switch kind {
		case "@":
			ms, _ := strconv.ParseInt(value, 10, 64)
			time.Sleep(time.Until(time.UnixMilli(ms)))
		case ">":
			client().Write(framed(frame))
		case ".":
			if responses, closed := client().send(); responses > 0 || !closed || client().log.Len() == 0 {
				t.Errorf("got %d responses, closed %v, log %q; want a closed connection and a logged reason",
					responses, closed, &client().log)
			}
		default:
			got, err := client().read()
			if kind == "~" && len(got) == len(frame) {
				at := len(got) - 9
				off := int64(binary.BigEndian.Uint64(got[at:]) - binary.BigEndian.Uint64(frame[at:]))
				if max(off, -off) < 250 {
					copy(got[at:], frame[at:])
				}
			}
			if err != nil || value != "*" && !bytes.Equal(got, frame) {
				t.Fatalf("%q, %v\nwant %q", got, err, frame)
			}
		}
	}
}

// A failed login is final, even if the client has already pipelined valid credentials.
func TestFailedLoginIsDelayedLoggedAndClosesConnection(t *testing.T) {
	for want, test := range map[string]struct {
		stream    [][]byte
		responses int
	}{
		"the password is wrong: give the client": {
			[][]byte{handshakeFrame("PLAIN"), plain("bob", "hush"), plain("bob", "pw")},
			2,
		},
		"there is no such user: correct": {
			[][]byte{handshakeFrame("PLAIN"), plain("unknown", "hush")},
			2,
		},
		"set the client's security.protocol to SASL_PLAINTEXT": {[][]byte{produce}, 0},
		"set the client's sasl.mechanism to ":                  {[][]byte{handshakeFrame("ANONYMOUS")}, 1},
		"tried to re-authenticate as User:carol": {
			[][]byte{bob, handshakeFrame("PLAIN"), plain("carol", "pw")},
			4,
		},
		"tried to change the mechanism": {
			[][]byte{bob, handshakeFrame("OAUTHBEARER"), plain("bob", "pw")},
			4,
		},
		"sent Produce without authenticating": {[][]byte{bob, handshakeFrame("PLAIN"), produce}, 4},
	} {
		bubble.Test(t, func(t *testing.T) {
			w, began := connect(t, "REAUTH"), time.Now()
			responses, closed := w.send(append(test.stream, bob, produce)...)
			took := time.Since(began)
			if responses != test.responses || !closed || w.served > 0 || took != 100*time.Millisecond {
				t.Errorf("%s: %d responses, %d served, closed %v after %v", want, responses, w.served, closed, took)
			}
			log := w.log.String()
			if !strings.Contains(log, want) || strings.Count(log, "\n") != 1 || strings.Contains(log, "hush") ||
				w.events[len(w.events)-1].Err == nil {
				t.Errorf("%s: events %+v, log %s", want, w.events, log)
			}
		})
	}
}

func TestFrameSizeIsLimitedBeforeAuthentication(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		large := framed(slices.Concat(produce[4:], make([]byte, 512<<10)))
		anonymousClient, user := connect(t, "SASL"), connect(t, "SASL")
		_, closed := anonymousClient.send(large[:4])
		if !closed || !strings.Contains(anonymousClient.log.String(), "sasl.server.max.receive.size") {
			t.Errorf("closed %v, log %s", closed, &anonymousClient.log)
		}
		user.send(bob, large)
		if user.served != 1 {
			t.Errorf("not served: %s", &user.log)
		}
	})
}

func TestSecretForFakeSCRAMCredentialsSurvivesBrokerRestart(t *testing.T) {
	secret := func(directory kafka.UUID) string {
		delta := metadata.NewDelta(metadata.EmptyImage())
		err := delta.Replay(&metadata.RegisterBrokerRecord{
			IncarnationID: kafka.NewUUID(),
			LogDirs:       []kafka.UUID{directory},
		})
		if err != nil {
			t.Fatal(err)
		}
		image := delta.Apply(1, 1)
		return string(users{image: func() *metadata.Image { return image }}.Secret())
	}
	directory := kafka.NewUUID()
	if first := secret(directory); first != secret(directory) || first == secret(kafka.NewUUID()) {
		t.Error("the secret must be stable across restarts and differ between clusters")
	}
}

// A login must never succeed if the stream or the SaslAuthenticate frame is truncated at any position.
func TestTruncatedLoginNeverSucceeds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var streams [][]byte
		for end := range bob {
			streams = append(streams, bob[:end])
		}
		proof := plain("bob", "pw")[4:]
		for end := range proof {
			streams = append(streams, slices.Concat(handshakeFrame("PLAIN"), framed(proof[:end]), produce))
		}
		for _, stream := range streams {
			w := connect(t, "SASL")
			w.send(stream)
			w.Close()
			synctest.Wait()
			if slices.ContainsFunc(w.events, func(e Event) bool { return e.Err == nil }) {
				t.Errorf("truncated login %q succeeded", stream)
			}
		}
	})
}

// FuzzConnection sends arbitrary bytes. fixture.Handle checks that no request is served before authentication.
func FuzzConnection(f *testing.F) {
	for _, lines := range conversations(f) {
		var stream []byte
		for _, line := range lines {
			if sent, ok := strings.CutPrefix(line, "> "); ok {
				frame, _ := hex.DecodeString(sent)
				stream = append(stream, framed(frame)...)
			}
		}
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		bubble.Test(t, func(t *testing.T) {
			w := connect(t, "REAUTH")
			if _, closed := w.send(stream); closed && w.log.Len() == 0 {
				t.Error("the connection was closed without a log message")
			}
		})
	})
}
