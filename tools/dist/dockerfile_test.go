package main

import (
	"os"
	"reflect"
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

func TestEverySupportedInstructionIsApplied(t *testing.T) {
	got, err := parseLastStage(`USER ignored
FROM scratch
COPY --from=build /rootfs/ /
# A comment.
LABEL a=1 b=2
ENV A=1 \
    B=2
USER 1000:1000
WORKDIR /work
EXPOSE 1 2
VOLUME /a /b
HEALTHCHECK --interval=1s --timeout=2s --start-period=3s --retries=4 CMD check now
STOPSIGNAL SIGTERM
CMD ["run", "now"]
`)
	want := &imageSettings{
		User:         "1000:1000",
		WorkingDir:   "/work",
		StopSignal:   "SIGTERM",
		Env:          []string{"A=1", "B=2"},
		Cmd:          []string{"run", "now"},
		ExposedPorts: map[string]struct{}{"1/tcp": {}, "2/tcp": {}},
		Volumes:      map[string]struct{}{"/a": {}, "/b": {}},
		Labels:       map[string]string{"a": "1", "b": "2"},
		Healthcheck: healthCheck{
			Test:        []string{"CMD-SHELL", "check now"},
			Interval:    time.Second,
			Timeout:     2 * time.Second,
			StartPeriod: 3 * time.Second,
			Retries:     4,
		},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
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
