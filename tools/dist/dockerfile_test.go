package main

import (
	"os"
	"slices"
	"testing"
	"time"
)

func TestSettingsOfTheDockerfileReachTheArchive(t *testing.T) {
	text, err := os.ReadFile("../../" + dockerfile)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseLastStage(string(text))
	if err != nil {
		t.Fatal(err)
	}
	_, exposed := s.ExposedPorts["9092/tcp"]
	_, volume := s.Volumes["/var/lib/kafka/data"]
	if !exposed || !volume || s.Healthcheck.StartPeriod != 5*time.Minute ||
		!slices.Contains(s.Env, "KAFKA_MOLDAU_HTTP_LISTENER=:9080") ||
		!slices.Equal(s.Cmd, []string{"/etc/kafka/docker/run"}) {
		t.Errorf("some settings are missing: %+v", s)
	}
}

func TestUnsupportedDockerfileSyntaxIsRejected(t *testing.T) {
	for _, line := range []string{
		"RUN mkdir /data",
		"COPY file /",
		"ENV PATH=/opt:$PATH",
		`VOLUME ["/data"]`,
		"CMD moldau start",
		"HEALTHCHECK --new=1s CMD true",
	} {
		if _, err := parseLastStage("\nFROM scratch\nCOPY --from=build /rootfs/ /\n" + line); err == nil {
			t.Errorf("%s was accepted", line)
		}
	}
}
