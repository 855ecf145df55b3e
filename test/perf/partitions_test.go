package main

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"moldau.dev/moldau/test/harness/apachekafka"
)

// Deleting files slows down the next benchmark round, so each round's data directory must remain until all rounds have
// run. All directories must be deleted afterwards, even if a round failed.
func TestDataDirectoriesAreKeptUntilLastBenchmarkRound(t *testing.T) {
	broken := errors.New("broken")
	for _, test := range []struct {
		name   string
		fails  int // fails is the number of the benchmark round that fails, or -1 if all rounds succeed.
		rounds int
	}{{"all rounds succeed", -1, 3}, {"a round fails", 1, 2}} {
		t.Run(test.name, func(t *testing.T) {
			s := &suite{
				options: options{rounds: 3, skipKafka: true}, results: &runResults{Started: time.Now()},
				installation: &installation{kafka: &apachekafka.Install{}, moldau: "none", dir: t.TempDir()},
			}
			countDirs := func() int {
				entries, err := os.ReadDir(s.installation.dir)
				if err != nil {
					t.Fatal(err)
				}
				return len(entries)
			}
			rounds := 0
			err := s.onNewNodes(t.Context(), func(_ context.Context, _ *broker, round int) error {
				rounds++
				if n := countDirs(); n != rounds {
					t.Errorf("round %d: got %d directories, want %d", round, n, rounds)
				}
				if round == test.fails {
					return broken
				}
				return nil
			})
			if errors.Is(err, broken) != (test.fails >= 0) || err != nil && test.fails < 0 {
				t.Error(err)
			}
			if rounds != test.rounds || countDirs() != 0 {
				t.Errorf("%d rounds, want %d; %d directories are left", rounds, test.rounds, countDirs())
			}
		})
	}
}
