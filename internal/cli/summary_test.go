package cli

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/service"
)

func TestStartSummaryAddressesThisNode(t *testing.T) {
	for name, test := range map[string]struct {
		overrides    []string
		urls         map[service.Name]string
		brokers      string
		want, absent []string
	}{
		"default ports": {
			urls: map[service.Name]string{"console": "http://127.0.0.1:9080", "registry": "http://127.0.0.1:8081"},
			want: []string{
				"Kafka localhost:9092\n", "Console http://localhost:9080\n", "Schema registry http://localhost:8081\n",
				"Data ./moldau-data\n", "./moldau consume greetings\n",
			},
		},
		"other ports": {
			overrides: portOverrides(9192),
			urls:      map[service.Name]string{"console": "http://127.0.0.1:9180"},
			want: []string{
				"Schema registry http://localhost:9180/registry\n", "./moldau consume greetings -b localhost:9192\n",
			},
		},
		"shell that is set up for another cluster": {
			brokers: "production:9092",
			want:    []string{"produce greetings --create -b localhost:9092\n"},
			absent:  []string{"Console"},
		},
		"console disabled": {
			overrides: []string{"moldau.console.enable=false"},
			urls:      map[service.Name]string{"console": "http://[::]:9080"},
			want:      []string{"Metrics http://localhost:9080/metrics\n"},
			absent:    []string{"Console", "/registry"},
		},
		"clients need credentials": {
			overrides: []string{
				"listeners=SASL_PLAINTEXT://localhost:9092", "inter.broker.listener.name=SASL_PLAINTEXT",
				"sasl.enabled.mechanisms=SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
			},
			want:   []string{"Kafka localhost:9092 (SASL_PLAINTEXT)\n"},
			absent: []string{"Try it"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			static, _, err := config.Load(config.Sources{Overrides: test.overrides})
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			env := cmdline.NewEnv(nil, &out, &out)
			env.Getenv = func(name string) string { return map[string]string{"MOLDAU_BROKERS": test.brokers}[name] }
			summary := startSummary{env: env, program: "./moldau", node: nodehooks.Probe{
				Config:     static.Broker,
				Listeners:  static.Broker.AdvertisedListeners,
				ServiceURL: func(name service.Name) string { return test.urls[name] },
			}}
			if err := summary.print(); err != nil {
				t.Fatal(err)
			}
			got := strings.Join(strings.FieldsFunc(out.String(), func(r rune) bool { return r == ' ' }), " ")
			for _, text := range test.want {
				if !strings.Contains(got, text) {
					t.Errorf("the summary lacks %q:\n%s", text, &out)
				}
			}
			for _, text := range test.absent {
				if strings.Contains(got, text) {
					t.Errorf("the summary contains %q:\n%s", text, &out)
				}
			}
		})
	}
}

func TestProgramNameIsShortOnlyIfPathLeadsToTheSameFile(t *testing.T) {
	installed, built := filepath.Join(t.TempDir(), "moldau"), filepath.Join(t.TempDir(), "moldau")
	for _, file := range []string{installed, built} {
		if err := os.WriteFile(file, nil, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", filepath.Dir(installed))
	t.Chdir(filepath.Dir(built))
	for arg0, want := range map[string]string{installed: "moldau", "moldau": "moldau", "./moldau": "./moldau"} {
		if got := programName(arg0); got != want {
			t.Errorf("programName(%q) = %q, want %q", arg0, got, want)
		}
	}
}

func TestSlowStartShowsTheLogFromItsFirstLine(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out strings.Builder
		level := new(slog.LevelVar)
		terminal := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level}))
		logger, onReady := replaceLogWithSummary(cmdline.NewEnv(nil, &out, &out), terminal, level)
		logger.Info("Early line")
		time.Sleep(slowStart)
		synctest.Wait()
		logger.Info("Late line")
		for _, text := range []string{"still starting", "Early line", "Late line"} {
			if strings.Count(out.String(), text) != 1 {
				t.Errorf("the terminal does not show %q once:\n%s", text, &out)
			}
		}

		onReady(nodehooks.Probe{Config: new(config.Broker), ServiceURL: func(service.Name) string { return "" }})
		logger.Info("Line after the summary")
		if !strings.Contains(out.String(), "is ready (") || strings.Contains(out.String(), "after the summary") {
			t.Errorf("the summary does not end the log:\n%s", &out)
		}
	})
}

func TestSummaryOfKafkaServerStartSuggestsMoldauCommands(t *testing.T) {
	if got := programName("bin/kafka-server-start.sh"); got != "moldau" {
		t.Errorf("the commands start with %s, want moldau", got)
	}
}
