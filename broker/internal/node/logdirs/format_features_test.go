package logdirs

import (
	"reflect"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
)

func TestReleaseVersionSelectsFeatureLevels(t *testing.T) {
	for release, want := range map[string]metadata.MetadataVersion{
		"":        metadata.NewestMetadataVersion,
		"3.7":     19,
		"3.9.1":   metadata.MetadataVersion39IV0,
		"4.0-IV1": metadata.MetadataVersion40IV1,
	} {
		got, err := (&FormatOptions{ReleaseVersion: release}).bootstrapRecords(false)
		if err != nil || !reflect.DeepEqual(got, metadata.BootstrapRecords(want)) {
			t.Errorf("release %q: %v, %v; want the records of %v", release, got, err, want)
		}
	}
}

func TestFormatRejectsInvalidFeatureLevels(t *testing.T) {
	for want, o := range map[string]FormatOptions{
		"--release-version 4 is unknown": {ReleaseVersion: "4"},
		"the features are":               {Features: []string{"grop.version=1"}},
		"from 0 to 1":                    {Features: []string{"group.version=2"}},
		"given twice":                    {Features: []string{"group.version=1", "group.version=0"}},
		"exclude each other":             {ReleaseVersion: "4.0", Features: []string{"metadata.version=25"}},
		"kraft.version must be":          {Standalone: true, Features: []string{"kraft.version=0"}},
		"a dynamic quorum needs":         {Standalone: true, ReleaseVersion: "3.8"},
		"needs metadata.version 4.0-IV1": {
			ReleaseVersion: "3.9", Features: []string{"eligible.leader.replicas.version=1"},
		},
		"--add-scram needs": {
			ReleaseVersion: "3.4", AddSCRAM: []string{"SCRAM-SHA-256=[name=a,password=b]"},
		},
	} {
		if _, err := o.bootstrapRecords(o.Standalone); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}
