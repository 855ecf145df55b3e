package hostile

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"reflect"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

// apiKeys is the number of API keys in the Kafka protocol.
const apiKeys = 95

// Frames generates random size-prefixed Kafka requests. It is not safe for concurrent use.
type Frames struct{ rng *rand.Rand }

// NewFrames returns a generator whose requests are determined by seed.
func NewFrames(seed uint64) *Frames {
	return &Frames{rand.New(rand.NewPCG(seed, 0))}
}

// Frame encodes a request with its header and size prefix, as a client does.
func Frame(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("hostile")).AppendRequest(nil, req, correlation)
}

// Next returns a size-prefixed request of a random API and version. The request is either well-formed or slightly
// corrupted.
func (f *Frames) Next() []byte {
	req := kmsg.RequestForKey(int16(f.rng.IntN(apiKeys)))
	if req == nil || kmsg.Key(req.Key()) == kmsg.UnregisterBroker {
		// Skip UnregisterBroker, because a valid request of this type legitimately disrupts all clients.
		req = kmsg.NewPtrMetadataRequest()
	}
	f.fill(reflect.ValueOf(req).Elem(), 0)
	req.SetVersion(int16(f.rng.IntN(int(req.MaxVersion()) + 1)))
	return f.corrupt(Frame(req, f.rng.Int32()))
}

// corrupt applies a random corruption to a frame, or leaves it intact.
func (f *Frames) corrupt(frame []byte) []byte {
	switch f.rng.IntN(7) {
	case 0, 1: // Leave the frame intact.
	case 2: // Flip a few bits.
		for range 1 + f.rng.IntN(4) {
			frame[4+f.rng.IntN(len(frame)-4)] ^= byte(1 << f.rng.IntN(8))
		}
	case 3: // Truncate the frame and adjust its size prefix.
		frame = resize(frame[:4+f.rng.IntN(len(frame)-4)])
	case 4: // Append trailing bytes.
		frame = resize(append(frame, make([]byte, f.rng.IntN(100))...))
	case 5: // Overwrite four bytes, which may be a length field, with a random number.
		if at := 4 + f.rng.IntN(len(frame)-4); at+4 <= len(frame) {
			binary.BigEndian.PutUint32(frame[at:], f.rng.Uint32())
		}
	case 6: // Replace the tail with random bytes.
		for i := 4 + f.rng.IntN(len(frame)-4); i < len(frame); i++ {
			frame[i] = byte(f.rng.Uint32())
		}
	}
	return frame
}

// resize sets a frame's size prefix to its actual length.
func resize(frame []byte) []byte {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// names holds valid and invalid names of topics, groups and configuration keys.
var names = []string{
	"", "victim", "group", "member", "\x00\xff", "a:b:0", "__consumer_offsets", "__cluster_metadata", "consumer",
	"range",
	"retention.ms", "cleanup.policy", "segment.bytes", "metadata.version", "no such name",
}

// numbers holds edge-case values for the integer fields of generated requests. It omits 1, the node's ID, because a
// valid request for that ID could disrupt the node.
var numbers = []int64{
	0, -1, 2, 3, 7, 100, math.MaxInt16, math.MinInt16, math.MaxInt32, math.MinInt32, math.MaxInt64, math.MinInt64,
}

// fill sets every field of a request to a random value.
func (f *Frames) fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		if f.rng.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem(), depth)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Type().Field(i)
			if field.IsExported() && field.Name != "Version" && field.Name != "UnknownTags" {
				f.fill(v.Field(i), depth+1)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(f.bytes())
			return
		}
		n := f.rng.IntN(4 - min(depth/2, 3) + 1)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			f.fill(v.Index(i), depth+1)
		}
	case reflect.Array:
		for i := range v.Len() {
			f.fill(v.Index(i), depth)
		}
	case reflect.String:
		if n := f.rng.IntN(len(names) + 1); n < len(names) {
			v.SetString(names[n])
		} else {
			v.SetString(strconv.Itoa(f.rng.Int()))
		}
	case reflect.Bool:
		v.SetBool(f.rng.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		if n := f.rng.IntN(len(numbers) + 1); n < len(numbers) {
			v.SetInt(numbers[n])
		} else {
			v.SetInt(f.rng.Int64())
		}
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(f.rng.Uint64())
	case reflect.Float64:
		v.SetFloat(f.rng.NormFloat64())
	}
}

// bytes returns a consumer subscription, random bytes, or a record batch that may be corrupted.
func (f *Frames) bytes() []byte {
	switch f.rng.IntN(4) {
	case 0:
		m := kmsg.NewConsumerMemberMetadata()
		m.Topics = []string{"victim"}
		return m.AppendTo(nil)
	case 1:
		noise := make([]byte, f.rng.IntN(200))
		for i := range noise {
			noise[i] = byte(f.rng.Uint32())
		}
		return noise
	}
	o := record.NewOptions(0)
	o.Codec = compress.Codec(f.rng.IntN(5))
	b := record.NewBuilder(o)
	for range 1 + f.rng.IntN(3) {
		b.Append(f.rng.Int64(), []byte("key"), make([]byte, f.rng.IntN(300)))
	}
	batch := b.Build()
	if f.rng.IntN(2) == 0 {
		batch[f.rng.IntN(len(batch))] ^= byte(1 << f.rng.IntN(8))
	}
	return batch
}

// bombSize is the decompressed size of a decompression bomb. It exceeds the broker's limit for a request.
const bombSize = 150 << 20

// Bomb returns a valid compressed batch with one record whose value has size bytes.
func Bomb(codec compress.Codec, size int) []byte {
	o := record.NewOptions(0)
	o.Codec = codec
	b := record.NewBuilder(o)
	b.Append(0, nil, make([]byte, size))
	return b.Build()
}
