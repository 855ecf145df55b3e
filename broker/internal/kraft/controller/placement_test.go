package controller

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/kafka"
)

// The number of partitions is a multiple of the number of brokers, and is large enough to cause several shuffles.
func TestPlacementIsEvenAcrossBrokers(t *testing.T) {
	const leadersPerBroker = 4
	for _, racks := range []string{"- - -", "- - - - -", "a b", "a b c", "a b c d", "a b c d e"} {
		image := newModel(t, racks).core.Image()
		brokers := len(strings.Fields(racks))
		for factor := 1; factor <= brokers; factor++ {
			t.Run(fmt.Sprintf("racks %s, %d replicas", racks, factor), func(t *testing.T) {
				for seed := range uint64(100) {
					placed, err := newPlacer(rand.New(rand.NewPCG(seed, 0)), image).
						place(leadersPerBroker*brokers, factor)
					if err != nil {
						t.Fatal(err)
					}
					leaders, replicas := map[kafka.NodeID]int{}, map[kafka.NodeID]int{}
					for _, assignment := range placed {
						leaders[assignment[0]]++
						for _, id := range assignment {
							replicas[id]++
						}
					}
					for b := range image.Brokers() {
						if leaders[b.ID] != leadersPerBroker || replicas[b.ID] != leadersPerBroker*factor {
							t.Fatalf("with seed %d, the brokers have %v replicas and lead %v partitions: %v",
								seed, replicas, leaders, placed)
						}
					}
				}
			})
		}
	}
}
