// Package server runs a broker beside an HTTP server.
package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker"
)

// Run serves until ctx is canceled or the broker fails.
func Run(ctx context.Context, dir, kafkaAddr, httpAddr string, out io.Writer) (err error) {
	node, err := broker.Start(ctx, broker.Config{
		Overrides: []string{
			"log.dirs=" + dir,
			"listeners=PLAINTEXT://" + kafkaAddr + ",CONTROLLER://localhost:0",
			"moldau.http.listener=", // Disable the broker's HTTP server, because the program has its own.
		},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	defer func() { // The broker shuts down last, after the client and the HTTP server that use it.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		err = errors.Join(err, node.Shutdown(ctx))
	}()

	cl, err := kgo.NewClient(kgo.SeedBrokers(node.Addr("PLAINTEXT").String()), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer cl.Close()
	mux := http.NewServeMux()
	mux.Handle("/kafka/", http.StripPrefix("/kafka", node.Handler()))
	mux.HandleFunc("POST /visits", func(w http.ResponseWriter, r *http.Request) {
		visit := &kgo.Record{Topic: "visits", Value: []byte(r.RemoteAddr)}
		if err := cl.ProduceSync(r.Context(), visit).FirstErr(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", httpAddr)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	defer server.Close() //nolint:errcheck // The program is exiting, so the error does not matter.
	go func() { _ = server.Serve(listener) }()
	fmt.Fprintf(out, "http://%s\n", listener.Addr())

	select {
	case <-ctx.Done():
		return nil
	case <-node.Done():
		return node.Err()
	}
}
