package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// imageSettings is the member "config" of an image's configuration, with Docker's field names.
type imageSettings struct {
	User         string
	WorkingDir   string
	StopSignal   string
	Env          []string
	Cmd          []string
	ExposedPorts map[string]struct{}
	Volumes      map[string]struct{}
	Labels       map[string]string
	Healthcheck  healthCheck
}

type healthCheck struct {
	Test        []string
	Interval    time.Duration `json:",omitempty"`
	Timeout     time.Duration `json:",omitempty"`
	StartPeriod time.Duration `json:",omitempty"`
	Retries     int           `json:",omitempty"`
}

// parseLastStage returns the settings that the last stage of a Dockerfile makes. It supports only the syntax that our
// Dockerfile uses. Anything else is an error, so that the archive cannot silently differ from a build.
func parseLastStage(text string) (*imageSettings, error) {
	_, stage, ok := strings.Cut(text, "\nFROM scratch\nCOPY --from=build /rootfs/ /\n")
	if !ok {
		return nil, errors.New("the last stage must start from scratch and copy /rootfs/")
	}
	s := &imageSettings{
		ExposedPorts: map[string]struct{}{},
		Volumes:      map[string]struct{}{},
		Labels:       map[string]string{},
	}
	for line := range strings.Lines(strings.ReplaceAll(stage, "\\\n", "")) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if err := s.apply(line); err != nil {
			return nil, fmt.Errorf("%s: %w", line, err)
		}
	}
	return s, nil
}

func (s *imageSettings) apply(line string) error {
	instruction, args, _ := strings.Cut(line, " ")
	switch instruction {
	case "CMD":
		return json.Unmarshal([]byte(args), &s.Cmd)
	case "HEALTHCHECK":
		return s.Healthcheck.parse(args)
	}
	if strings.ContainsAny(args, `"'$\`) {
		return errors.New("make dist does not support quotes and variables here")
	}
	switch instruction {
	case "USER":
		s.User = args
	case "WORKDIR":
		s.WorkingDir = args
	case "STOPSIGNAL":
		s.StopSignal = args
	case "ENV":
		s.Env = append(s.Env, strings.Fields(args)...)
	case "LABEL":
		for label := range strings.FieldsSeq(args) {
			key, value, _ := strings.Cut(label, "=")
			s.Labels[key] = value
		}
	case "EXPOSE":
		for port := range strings.FieldsSeq(args) {
			s.ExposedPorts[port+"/tcp"] = struct{}{}
		}
	case "VOLUME":
		for dir := range strings.FieldsSeq(args) {
			s.Volumes[dir] = struct{}{}
		}
	default:
		return errors.New("make dist does not support this instruction; add files in tools/dist/image.go")
	}
	return nil
}

func (h *healthCheck) parse(args string) error {
	options, command, ok := strings.Cut(args, "CMD ")
	if !ok || strings.HasPrefix(command, "[") {
		return errors.New("make dist supports only a CMD in shell form")
	}
	h.Test = []string{"CMD-SHELL", command}
	for option := range strings.FieldsSeq(options) {
		var err error
		switch name, value, _ := strings.Cut(option, "="); name {
		case "--interval":
			h.Interval, err = time.ParseDuration(value)
		case "--timeout":
			h.Timeout, err = time.ParseDuration(value)
		case "--start-period":
			h.StartPeriod, err = time.ParseDuration(value)
		case "--retries":
			h.Retries, err = strconv.Atoi(value)
		default:
			err = fmt.Errorf("make dist does not support the option %s", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
