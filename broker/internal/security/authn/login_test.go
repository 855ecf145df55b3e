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

// settings are those of the Apache Kafka of testdata.
var settings = sync.OnceValues(func() (*config.Static, error) {
	overrides := []string{
		"listeners=PLAINTEXT://node:1,SASL://node:3,REAUTH://node:4",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT,REAUTH:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,SCRAM-SHA-256,OAUTHBEARER",
		"listener.name.reauth.connections.max.reauth.ms=4000",
	}
	for _, prefix := range []string{"listener.name.sasl.", "listener.name.reauth."} {
		overrides = append(overrides,
			prefix+`plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="pw" user_carol="pw";`,
			prefix+`oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;`)
	}
	static, _, err := config.Load(config.Sources{Overrides: overrides})
	return static, err
})

// world is a client at a listener, behind which every request gets an empty answer. Its fields are
// read after synctest.Wait.
type world struct {
	net.Conn
	t      *testing.T
	log    bytes.Buffer
	events []Event
	served int // Requests beside ApiVersions.
}

func connect(t *testing.T, listener string) *world {
	static, err := settings()
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t}
	logger := slog.New(slog.NewTextHandler(&w.log, nil))
	logins, err := Open(Options{Config: static.Broker, Image: metadata.EmptyImage, Logger: logger, Observe: w.observe})
	if err != nil {
		t.Fatal(err)
	}
	w.log.Reset()
	server, wires := network.New(network.Options{Handler: w, Login: logins.Guard, Limits: network.DefaultLimits(), Logger: logger}), simnet.New()
	l, _ := wires.Host("node").Listen(t.Context(), "tcp", ":1")
	go server.Serve(l, listener)
	w.Conn, _ = wires.Host("client").DialContext(t.Context(), "tcp", "node:1")
	t.Cleanup(func() {
		w.Close()
		server.Shutdown(context.Background())
	})
	return w
}

// observe takes its time over the refusal of a stranger, which the client must not notice.
func (w *world) observe(e Event) {
	if w.events = append(w.events, e); e.Err != nil && !e.Again {
		time.Sleep(time.Millisecond)
	}
}

func (w *world) Handle(_ context.Context, r *network.Request) {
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

func (w *world) read() ([]byte, error) {
	w.SetReadDeadline(time.Now().Add(time.Second))
	var size uint32
	if err := binary.Read(w, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(w, frame)
	return frame, err
}

// say sends all at once, and reads until nothing more comes.
func (w *world) say(stream ...[]byte) (answers int, closed bool) {
	go w.Write(slices.Concat(stream...))
	for ; ; answers++ {
		if _, err := w.read(); err != nil {
			synctest.Wait()
			return answers, !errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
}

func framed(b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }

func frameOf(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

func choose(mechanism string) []byte {
	return frameOf(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
}

func plain(user, password string) []byte {
	return frameOf(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00" + user + "\x00" + password)})
}

var (
	bob     = slices.Concat(choose("PLAIN"), plain("bob", "pw"))
	produce = frameOf(&kmsg.ProduceRequest{Version: 3, Acks: 1})
)

// conversations are those of testdata, as lines.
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

func TestAnswersAreApacheKafkas(t *testing.T) {
	for _, lines := range conversations(t) {
		t.Run(lines[0], func(t *testing.T) { bubble.Test(t, func(t *testing.T) { replay(t, lines) }) })
	}
}

func replay(t *testing.T, lines []string) {
	client := sync.OnceValue(func() *world { return connect(t, strings.Fields(lines[0])[0]) }) // When its time has come.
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
			if answers, closed := client().say(); answers > 0 || !closed || client().log.Len() == 0 {
				t.Errorf("%d answers, closed %v, log %q; want the end, and why", answers, closed, &client().log)
			}
		default:
			got, err := client().read()
			if kind == "~" && len(got) == len(frame) {
				at := len(got) - 9
				if off := int64(binary.BigEndian.Uint64(got[at:]) - binary.BigEndian.Uint64(frame[at:])); max(off, -off) < 250 {
					copy(got[at:], frame[at:])
				}
			}
			if err != nil || value != "*" && !bytes.Equal(got, frame) {
				t.Fatalf("%q, %v\nwant %q", got, err, frame)
			}
		}
	}
}

// Whatever a refused client has sent ahead, it has had its one attempt.
func TestRefusalsAreLateFinalAndExplained(t *testing.T) {
	for want, test := range map[string]struct {
		stream  [][]byte
		answers int
	}{
		"the password is wrong: give the client":      {[][]byte{choose("PLAIN"), plain("bob", "hush"), plain("bob", "pw")}, 2},
		"there is no such user: correct":              {[][]byte{choose("PLAIN"), plain("nobody", "hush")}, 2},
		"set its security.protocol to SASL_PLAINTEXT": {[][]byte{produce}, 0},
		"set its sasl.mechanism to ":                  {[][]byte{choose("ANONYMOUS")}, 1},
		"wants to become User:carol":                  {[][]byte{bob, choose("PLAIN"), plain("carol", "pw")}, 4},
		"wants to change the mechanism":               {[][]byte{bob, choose("OAUTHBEARER"), plain("bob", "pw")}, 4},
		"sends Produce without having logged in":      {[][]byte{bob, choose("PLAIN"), produce}, 4},
	} {
		bubble.Test(t, func(t *testing.T) {
			w, began := connect(t, "REAUTH"), time.Now()
			answers, closed := w.say(append(test.stream, bob, produce)...)
			if took := time.Since(began); answers != test.answers || !closed || w.served > 0 || took != 100*time.Millisecond {
				t.Errorf("%s: %d answers, %d served, closed %v after %v", want, answers, w.served, closed, took)
			}
			if log := w.log.String(); !strings.Contains(log, want) || strings.Count(log, "\n") != 1 || strings.Contains(log, "hush") || w.events[len(w.events)-1].Err == nil {
				t.Errorf("%s: events %+v, log %s", want, w.events, log)
			}
		})
	}
}

func TestFramesAreSmallUntilTheLogin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		large := framed(slices.Concat(produce[4:], make([]byte, 512<<10)))
		stranger, user := connect(t, "SASL"), connect(t, "SASL")
		if _, closed := stranger.say(large[:4]); !closed || !strings.Contains(stranger.log.String(), "sasl.server.max.receive.size") {
			t.Errorf("closed %v, log %s", closed, &stranger.log)
		}
		if user.say(bob, large); user.served != 1 {
			t.Errorf("not served: %s", &user.log)
		}
	})
}

func TestTheSecretOutlastsARestart(t *testing.T) {
	secret := func(directory kafka.UUID) string {
		delta := metadata.NewDelta(metadata.EmptyImage())
		if err := delta.Replay(&metadata.RegisterBrokerRecord{IncarnationID: kafka.NewUUID(), LogDirs: []kafka.UUID{directory}}); err != nil {
			t.Fatal(err)
		}
		image := delta.Apply(1, 1)
		return string(users{image: func() *metadata.Image { return image }}.Secret())
	}
	directory := kafka.NewUUID()
	if first := secret(directory); first != secret(directory) || first == secret(kafka.NewUUID()) {
		t.Error("a cluster has no secret of its own that stays")
	}
}

// A login may end anywhere: with the stream, or in a frame that says so.
func TestTruncatedLogins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var streams [][]byte
		for end := range bob {
			streams = append(streams, bob[:end])
		}
		proof := plain("bob", "pw")[4:]
		for end := range proof {
			streams = append(streams, slices.Concat(choose("PLAIN"), framed(proof[:end]), produce))
		}
		for _, stream := range streams {
			w := connect(t, "SASL")
			w.say(stream)
			w.Close()
			if synctest.Wait(); slices.ContainsFunc(w.events, func(e Event) bool { return e.Err == nil }) {
				t.Errorf("%q logs in", stream)
			}
		}
	})
}

// FuzzConnection has world.Handle see that nothing is served without a login.
func FuzzConnection(f *testing.F) {
	for _, lines := range conversations(f) {
		var stream []byte
		for _, line := range lines {
			if said, ok := strings.CutPrefix(line, "> "); ok {
				frame, _ := hex.DecodeString(said)
				stream = append(stream, framed(frame)...)
			}
		}
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		bubble.Test(t, func(t *testing.T) {
			w := connect(t, "REAUTH")
			if _, closed := w.say(stream); closed && w.log.Len() == 0 {
				t.Error("closed without a word in the log")
			}
		})
	})
}
