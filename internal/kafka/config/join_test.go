package config

import (
	"strings"
	"testing"
)

func TestQuorumBootstrapServersDetermineDefaultRolesAndListeners(t *testing.T) {
	for overrides, want := range map[string]string{
		"localhost:9093":                          "joins broker PLAINTEXT://localhost:0",
		"one:9093,two:9093":                       "joins broker PLAINTEXT://:9092",
		"one:9093 process.roles=broker":           "joins broker PLAINTEXT://:9092",
		"one:9093 listeners=PLAINTEXT://two:9092": "joins broker PLAINTEXT://two:9092",

		"one:9093 listeners=PLAINTEXT://two:9092,CONTROLLER://two:9093": "joins broker,controller " +
			"PLAINTEXT://two:9092,CONTROLLER://two:9093",
		"one:9093 listeners=PLAINTEXT://one:9092,CONTROLLER://one:9093": "begins broker,controller " +
			"PLAINTEXT://one:9092,CONTROLLER://one:9093",
		"127.0.0.1:9093 process.roles=controller": "begins controller " +
			"CONTROLLER://localhost:9093",

		"one:9093 listeners=CONTROLLER://:9093 process.roles=controller":  "joins controller CONTROLLER://:9093",
		"here:9093 listeners=CONTROLLER://:9093 process.roles=controller": "begins controller CONTROLLER://:9093",
	} {
		s, _, err := Load(Sources{
			Overrides: strings.Fields("controller.quorum.bootstrap.servers=" + overrides),
			Hostname:  func() string { return "here" },
		})
		if err != nil {
			t.Fatalf("%s: %v", overrides, err)
		}
		mode := map[bool]string{true: "joins", false: "begins"}[s.Joins]
		if got := mode + " " + s.explicit["process.roles"] + " " + s.explicit["listeners"]; got != want {
			t.Errorf("%s: got %s, want %s", overrides, got, want)
		}
	}
}

func TestNodeDetectsThatQuorumBootstrapServerIsItself(t *testing.T) {
	for _, test := range []struct {
		servers, listener, advertised string
		want                          bool
	}{
		{"one:9093", "one:9093", "", true},
		{"localhost:0", "one:9093", "", true},
		{"localhost:9093", ":9093", "", true},
		{"localhost:9093", "127.0.0.1:9093", "", true},
		{"here:9093", ":9093", "", true},
		{"here.example:9093", ":9093", "", true},
		{"kafka:9093", ":9093", "PLAINTEXT://kafka:9092", true},
		{"kafka:19093", ":9093", "PLAINTEXT://kafka:9092,CONTROLLER://kafka:19093", true},
		{"kafka:9093", ":9093", "PLAINTEXT://kafka:9092,CONTROLLER://localhost:9093", true},
		{"docker:9093", ":9093", "PLAINTEXT://docker:29092,CONTROLLER://docker:29093", false},
		{"here.other:9093", ":9093", "", false},
		{"two:9093", "one:9093", "", false},
		{"one:9094", "one:9093", "", false},
		{"localhost:9093", "127.0.0.2:9093", "", false},
		{"controllers:9093", ":9093", "PLAINTEXT://kafka-0.controllers:9092", false},
		{"one:9093,two:9093", "one:9093", "", true},
	} {
		properties := map[string]string{
			"node.id": "1", "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER",
			"listeners":                           "PLAINTEXT://:9092,CONTROLLER://" + test.listener,
			"controller.quorum.bootstrap.servers": test.servers,
		}
		if test.advertised != "" {
			properties["advertised.listeners"] = test.advertised
		}
		s, _, err := Load(Sources{Properties: properties, Hostname: func() string { return "here.example" }})
		if err != nil {
			t.Fatalf("%+v: %v", test, err)
		}
		if got := len(s.Broker.OwnBootstrapServers) > 0; got != test.want {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}

func TestNodeRecognizesOwnFQDNInQuorumBootstrapServers(t *testing.T) {
	for server, want := range map[string]bool{"kafka-0.kafka.svc:9093": true, "kafka-1.kafka.svc:9093": false} {
		s, _, err := Load(Sources{
			Overrides: []string{
				"listeners=PLAINTEXT://:9092,CONTROLLER://:9093", "controller.quorum.bootstrap.servers=" + server,
			},
			Hostname: func() string { return "kafka-0" },
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := len(s.Broker.OwnBootstrapServers) > 0; got != want {
			t.Errorf("%s: got %v", server, got)
		}
	}
}
