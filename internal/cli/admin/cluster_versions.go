package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func (t *commandGroup) newClusterFeatures() *cobra.Command {
	return &cobra.Command{
		Use:   "features",
		Short: "List features with the levels that brokers support and the cluster uses",
		Long:  "List the features of the cluster: the levels that its brokers support, the level\nthat the cluster uses (finalized), and the meaning of that level. A level\nof \"-\" means that the feature is disabled.",
		Example: `  moldau cluster features
  moldau cluster features -o json | jq '.[] | select(.feature == "metadata.version")'`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterFeatures),
	}
}

// Feature describes a feature of the cluster. Level is nil if the feature is disabled.
type Feature struct {
	Feature string `json:"feature"`
	Min     int16  `json:"supportedMin"`
	Max     int16  `json:"supportedMax"`
	Level   *int16 `json:"finalized"`
}

// featureLevelText formats the finalized level with the release that it belongs to.
func (f *Feature) levelText() string {
	text := number(f.Level)
	if f.Level != nil {
		if name, _, _ := strings.Cut(f.Description(), ":"); name != "" {
			text += " (" + name + ")"
		}
	}
	return text
}

// Description returns the meaning of the finalized level, or "" if it is unknown.
func (f *Feature) Description() string {
	if f.Level == nil {
		return ""
	}
	return kversion.FeatureLevelDescription(f.Feature, *f.Level)
}

// parseFeatures extracts the features from an ApiVersions response, sorted by name.
func parseFeatures(r *kmsg.ApiVersionsResponse) []Feature {
	list := []Feature{}
	for _, supported := range r.SupportedFeatures {
		f := Feature{Feature: supported.Name, Min: supported.MinVersion, Max: supported.MaxVersion}
		for _, finalized := range r.FinalizedFeatures {
			if finalized.Name == f.Feature && finalized.MaxVersionLevel > 0 {
				f.Level = &finalized.MaxVersionLevel
			}
		}
		list = append(list, f)
	}
	slices.SortFunc(list, func(a, b Feature) int { return strings.Compare(a.Feature, b.Feature) })
	return list
}

func clusterFeatures(ctx context.Context, s *session, _ []string) error {
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(nonNil(o.Features), func() error {
		table := cmdline.NewTable(s.env, "FEATURE", ">MIN", ">MAX", ">LEVEL", "ABOUT")
		for _, f := range o.Features {
			table.Row(f.Feature, f.Min, f.Max, number(f.Level), f.Description())
		}
		return table.Write()
	})
}

func (t *commandGroup) newClusterAPIVersions() *cobra.Command {
	var show clusterAPIVersions
	cmd := &cobra.Command{
		Use:     "api-versions",
		Aliases: []string{"apis", "api"},
		Short:   "List the requests that brokers support, with their versions",
		Long:    "List the Kafka requests and versions that all brokers of the cluster support, or\nthose of one broker.",
		Example: `  moldau cluster api-versions
  moldau cluster api-versions --broker 1 -o json`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(show.run),
	}
	cmd.Flags().Int32Var(&show.broker, "broker", -1, "the `id` of the only broker to query (default: all brokers)")
	cmdline.HideDefault(cmd.Flags(), "broker")
	cmdline.OnlyIf(cmd, func([]string) bool { return show.broker >= 0 }, "with a negative ID", "broker")
	t.env.CompleteFlag(cmd, "broker", t.conn.CompleteBrokers)
	return cmd
}

type clusterAPIVersions struct{ broker int32 }

// APIVersion is the range of supported versions of one Kafka request.
type APIVersion struct {
	Key  int16  `json:"apiKey"`
	Name string `json:"name"`
	Min  int16  `json:"minVersion"`
	Max  int16  `json:"maxVersion"`

	brokers int
}

func (c *clusterAPIVersions) run(ctx context.Context, s *session, _ []string) error {
	versions, err := s.admin.ApiVersions(ctx)
	if err != nil {
		return err
	}
	shared := map[int16]*APIVersion{}
	queried := 0
	for _, v := range versions.Sorted() {
		if c.broker >= 0 && v.NodeID != c.broker {
			continue
		}
		if v.Err != nil {
			return fmt.Errorf("query broker %d: %w", v.NodeID, v.Err)
		}
		queried++
		v.EachKeySorted(func(key, first, last int16) {
			a := shared[key]
			if a == nil {
				a = &APIVersion{Key: key, Name: protocol.KeyName(key), Min: first, Max: last}
				shared[key] = a
			}
			a.Min, a.Max, a.brokers = max(a.Min, first), min(a.Max, last), a.brokers+1
		})
	}
	if queried == 0 {
		return cmdline.WithHint(missingError{fmt.Sprintf("there is no broker %d", c.broker)}, "'moldau cluster nodes' lists them")
	}
	rows := []APIVersion{}
	for _, key := range sortedKeys(shared) {
		if a := shared[key]; a.brokers == queried && a.Min <= a.Max {
			rows = append(rows, *a)
		}
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, ">KEY", "API", ">MIN", ">MAX")
		for _, r := range rows {
			table.Row(r.Key, r.Name, r.Min, r.Max)
		}
		return table.Write()
	})
}
