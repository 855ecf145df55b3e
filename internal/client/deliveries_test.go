package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/client"
)

func TestFlushWaitsForTheResultOfARecordThatWasNeverBuffered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		kafkaClient, err := kgo.NewClient(kgo.MaxBufferedBytes(1))
		if err != nil {
			t.Fatal(err)
		}
		defer kafkaClient.Close()
		producer := client.NewProducer(kafkaClient)
		var result error
		resume := make(chan struct{})
		record := &kgo.Record{Topic: "events", Value: []byte("large")}
		producer.Produce(t.Context(), record, func(_ *kgo.Record, err error) {
			<-resume
			result = err
		})
		flushed := make(chan error, 1)
		go func() { flushed <- producer.Flush(context.Background()) }()
		synctest.Wait()
		if len(flushed) > 0 {
			t.Error("Flush has returned before the record's callback")
		}
		close(resume)
		if err := <-flushed; err != nil || !errors.Is(result, kerr.MessageTooLarge) {
			t.Errorf("Flush returned %v, and the record's result is %v, want MESSAGE_TOO_LARGE", err, result)
		}
	})
}
