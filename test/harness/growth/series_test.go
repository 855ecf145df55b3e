package growth

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

func TestOnlyLeaksGrow(t *testing.T) {
	const run, tolerance = 2 * time.Hour, 1
	random := rand.New(rand.NewPCG(1, 2))
	sawtooth := func(hours, cycleHours float64) float64 { return math.Mod(hours/cycleHours, 1) }
	warmUp := func(hours float64) float64 { return 500 * (1 - math.Exp(-hours*12)) }
	for _, c := range []struct {
		name  string
		at    func(hours float64) float64
		grows bool
	}{
		{"constant", func(float64) float64 { return 100 }, false},
		{"noise", func(float64) float64 { return 100 * random.Float64() }, false},
		{"warm-up", warmUp, false},
		{"cache that is full after 40 minutes", func(h float64) float64 { return min(300*h, 200) }, false},
		{"short sawtooth", func(h float64) float64 { return 1000 * sawtooth(h, 0.02) }, false},
		{"long sawtooth", func(h float64) float64 { return 1000 * sawtooth(h, 0.45) }, false},
		{"late peak", func(h float64) float64 { return 10 + 1000*max(h-1.7, 0) }, false},

		{"leak", func(h float64) float64 { return 1.5 * h }, true},
		{"leak in a large process", func(h float64) float64 { return 1e6 + 1.5*h }, true},
		{"leak after a warm-up", func(h float64) float64 { return warmUp(h) + 1.5*h }, true},
		{"leak in steps", func(h float64) float64 { return 2 * math.Floor(h*1.5) }, true},
		{"leak below a sawtooth", func(h float64) float64 { return 20*sawtooth(h, 0.02) + 10*h }, true},
		{"leak below noise", func(h float64) float64 { return 20*random.Float64() + 10*h }, true},
		{"log whose first cycle never ends", func(h float64) float64 { return 100 * sawtooth(h, 3) }, true},
	} {
		s := Series{Name: c.name}
		for at := time.Duration(0); at < run; at += 10 * time.Second {
			s.Add(at, c.at(at.Hours()))
		}
		if trend := s.Trend(0, run, tolerance); !trend.IsMeasured || trend.Grows() != c.grows {
			t.Errorf("%s: Grows returns %t for %#v", c.name, trend.Grows(), trend)
		}
	}
}

func TestSeriesThatEndsEarlyIsNotMeasured(t *testing.T) {
	var s Series
	for at := time.Duration(0); at < 50*time.Minute; at += time.Minute {
		s.Add(at, 1)
	}
	s.Add(55*time.Minute, -1)
	if trend := s.Trend(0, time.Hour, 0); trend.IsMeasured {
		t.Errorf("got %#v", trend)
	}
}

func TestCSVLeavesGapsEmpty(t *testing.T) {
	got := CSV([]*Series{{"a", []Point{{2 * time.Second, 123456}}}, {"b", []Point{{time.Second, 0.5}}}})
	if want := "seconds,a,b\n1,,0.5\n2,123500,\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
