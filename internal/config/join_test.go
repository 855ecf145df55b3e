package config

import (
	"strings"
	"testing"
)

func TestDefaultsOfANodeThatIsToldOfControllers(t *testing.T) {
	for told, want := range map[string]string{
		"localhost:9093":                          "joins broker PLAINTEXT://localhost:0",
		"one:9093,two:9093":                       "joins broker PLAINTEXT://:9092",
		"one:9093 process.roles=broker":           "joins broker PLAINTEXT://:9092",
		"one:9093 listeners=PLAINTEXT://two:9092": "joins broker PLAINTEXT://two:9092",

		"one:9093 listeners=PLAINTEXT://two:9092,CONTROLLER://two:9093": "joins broker,controller PLAINTEXT://two:9092,CONTROLLER://two:9093",
		"one:9093 listeners=PLAINTEXT://one:9092,CONTROLLER://one:9093": "begins broker,controller PLAINTEXT://one:9092,CONTROLLER://one:9093",
		"one:9093 listeners=PLAINTEXT://:9092,CONTROLLER://:9093":       "begins broker,controller PLAINTEXT://:9092,CONTROLLER://:9093",
		"127.0.0.1:9093 process.roles=controller":                       "begins controller CONTROLLER://localhost:9093",
	} {
		s, _, err := Load(Sources{Overrides: strings.Fields("controller.quorum.bootstrap.servers=" + told), Hostname: func() string { return "here" }})
		if err != nil {
			t.Fatalf("%s: %v", told, err)
		}
		does := map[bool]string{true: "joins", false: "begins"}[s.Joins]
		if got := does + " " + s.explicit["process.roles"] + " " + s.explicit["listeners"]; got != want {
			t.Errorf("%s: %s, want %s", told, got, want)
		}
	}
}
