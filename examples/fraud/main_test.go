package main

import (
	"testing"
	"time"

	"moldau.dev/moldau/streams/streamstest"
)

// payAfterDeclines sends three declined payments and an accepted one, with a pause after each declined payment.
func payAfterDeclines(app *streamstest.Driver, card string, pause time.Duration) {
	for _, id := range []string{"p1", "p2", "p3"} {
		app.Send("payments", id, payment{Card: card, Declined: true})
		app.Advance(pause)
	}
	app.Send("payments", "p4", payment{Card: card, Cents: 99_00})
}

func TestOnlyRecentDeclinesCauseAnAlert(t *testing.T) {
	app := streamstest.Start(t, topology(), 3)
	payAfterDeclines(app, "stolen", time.Minute)
	payAfterDeclines(app, "forgotten", 4*time.Minute)
	app.Want("fraud-alerts", "stolen", alert{Cents: 99_00, Declines: 3})
	app.WantNone("fraud-alerts")
}

func TestStateOfAnUnusedCardExpires(t *testing.T) {
	app := streamstest.Start(t, topology(), 1)
	app.Send("payments", "p1", payment{Card: "visa", Declined: true})
	app.WantValue("declines", "visa", []time.Time{app.Now()})
	app.Advance(period)
	app.Send("payments", "p2", payment{Card: "other"}) // Only records make state expire.
	app.WantValue("declines", "visa", nil)
}

func TestMalformedPaymentGoesToTheDeadLetterTopic(t *testing.T) {
	app := streamstest.Start(t, topology(), 3)
	app.Send("payments", "p1", streamstest.Raw("not JSON"))
	app.Want("fraud-dead-letters", "p1", streamstest.Raw("not JSON"))
}
