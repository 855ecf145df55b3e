package kafkascripts

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

// recordGenerator generates the records of kafka-producer-perf-test. For the same flags they are the same as those of
// Kafka's tool, so they compress and spread over partitions in the same way.
type recordGenerator struct {
	random splittableRandom
	// The values come from payloads, or are size random letters. If both are zero, they are the records' numbers.
	payloads [][]byte
	size     int
	// keyRange is the number of different keys, or 0 if the records have none.
	keyRange      int32
	hasRandomKeys bool
}

func newRecordGenerator(in *invocation) (*recordGenerator, error) {
	distribution := in.value("key-distribution")
	switch {
	case in.count("record-size", "payload-file", "payload-monotonic") != 1:
		return nil, usagef("exactly one of the arguments --record-size --payload-file --payload-monotonic is required")
	case !slices.Contains([]string{"none", "range", "random"}, distribution):
		return nil, usagef("argument --key-distribution: invalid choice: '%s' (choose from {none,range,random})",
			distribution)
	case distribution != "none" && !in.has("record-key-range"):
		return nil, usagef("--record-key-range is required when --key-distribution is 'range' or 'random'.")
	case distribution == "none" && in.has("record-key-range"):
		return nil, usagef("--key-distribution must be 'range' or 'random' when --record-key-range is specified.")
	}
	g := &recordGenerator{
		random:        splittableRandom(in.int64("random-seed")),
		size:          int(in.int32("record-size")),
		keyRange:      in.int32("record-key-range"),
		hasRandomKeys: distribution == "random",
	}
	var err error
	if in.has("payload-file") {
		g.payloads, err = readPayloads(in)
	}
	return g, err
}

func readPayloads(in *invocation) ([][]byte, error) {
	delimiter, err := regexp.Compile(in.value("payload-delimiter"))
	if err != nil {
		return nil, usagef("argument --payload-delimiter: %v", err)
	}
	path, err := filepath.Abs(in.value("payload-file"))
	if err != nil {
		return nil, err
	}
	in.println("Reading payloads from: " + path)
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the payloads: %w", err)
	}
	var payloads [][]byte
	texts := delimiter.Split(string(content), -1)
	for i, text := range texts {
		if text != "" || i > 0 && i < len(texts)-1 { // Java's Scanner skips a delimiter at the start and at the end.
			payloads = append(payloads, []byte(text))
		}
	}
	if len(payloads) == 0 {
		return nil, illegalArgumentf("File does not exist or empty file provided.")
	}
	in.printf("Number of records read: %d\n", len(payloads))
	return payloads, nil
}

// maxSize returns an upper bound for the size in bytes of a key and a value together.
func (g *recordGenerator) maxSize() int {
	const maxDigits = 19
	size := max(g.size, maxDigits)
	for _, payload := range g.payloads {
		size = max(size, len(payload))
	}
	return size + maxDigits
}

// next returns the record with the given index.
func (g *recordGenerator) next(index int64) *kgo.Record {
	r := new(kgo.Record)
	switch {
	case len(g.payloads) > 0:
		r.Value = g.payloads[g.random.nextInt(int32(len(g.payloads)))]
	case g.size > 0:
		r.Value = make([]byte, g.size)
		g.random.fillWithLetters(r.Value)
	default:
		r.Value = strconv.AppendInt(nil, index, 10)
	}
	if g.hasRandomKeys {
		r.Key = strconv.AppendInt(nil, int64(g.random.nextInt(g.keyRange)), 10)
	} else if g.keyRange > 0 {
		r.Key = strconv.AppendInt(nil, index%int64(g.keyRange), 10)
	}
	return r
}

// splittableRandom is the state of a java.util.SplittableRandom, which is the SplitMix generator of Steele, Lea and
// Flood. The state starts as the seed.
type splittableRandom uint64

func (s *splittableRandom) next() uint32 {
	*s += 0x9e3779b97f4a7c15
	z := uint64(*s)
	z = (z ^ z>>33) * 0x62a9d9ed799705f5
	return uint32((z ^ z>>28) * 0xcb24d0a5c88c35b3 >> 32)
}

// nextInt returns a number from 0 to bound-1.
func (s *splittableRandom) nextInt(bound int32) int32 {
	if bound&(bound-1) == 0 {
		return int32(s.next()) & (bound - 1)
	}
	for {
		// The sum overflows for the largest candidates, which would make small results more likely.
		if n := int32(s.next() >> 1); n-n%bound+(bound-1) >= 0 {
			return n % bound
		}
	}
}

// fillWithLetters is like a call of nextInt for each byte. It is several times faster, because the bound is constant.
func (s *splittableRandom) fillWithLetters(dst []byte) {
	const letters = 26
	const limit = 1 << 31 / letters * letters
	state := *s
	for i := range dst {
		n := state.next() >> 1
		for n >= limit {
			n = state.next() >> 1
		}
		dst[i] = 'A' + byte(n%letters)
	}
	*s = state
}
