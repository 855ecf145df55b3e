package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

func start(t *testing.T, partitions int) (*streamstest.Driver, http.Handler) {
	fraud, declines := topology()
	app := streamstest.Start(t, fraud, partitions)
	return app, newAPI(app, declines)
}

// payAfterDeclines sends three declined payments and an accepted one, with a pause after each declined payment.
func payAfterDeclines(app *streamstest.Driver, card string, pause time.Duration) {
	for _, id := range []string{"p1", "p2", "p3"} {
		app.Send("payments", id, payment{Card: card, Declined: true})
		app.Advance(pause)
	}
	app.Send("payments", "p4", payment{Card: card, Cents: 99_00})
}

func TestOnlyRecentDeclinesCauseAnAlert(t *testing.T) {
	app, _ := start(t, 3)
	payAfterDeclines(app, "stolen", time.Minute)
	payAfterDeclines(app, "forgotten", 4*time.Minute)
	app.Want("fraud-alerts", "stolen", alert{Cents: 99_00, Declines: 3})
	app.WantNone("fraud-alerts")
}

func TestAlertNamesItsRule(t *testing.T) {
	app, _ := start(t, 1)
	payAfterDeclines(app, "stolen", time.Second)
	if got := streams.Headers(app.Read("fraud-alerts")[0].Headers).Get("rule"); got != "guessing" {
		t.Errorf("the alert has the rule %q", got)
	}
}

func TestStateOfAnUnusedCardExpires(t *testing.T) {
	app, _ := start(t, 1)
	app.Send("payments", "p1", payment{Card: "visa", Declined: true})
	app.WantValue("declines", "visa", []time.Time{app.Now()})
	app.Advance(period)
	app.Send("payments", "p2", payment{Card: "other"}) // Only records make state expire.
	app.WantValue("declines", "visa", nil)
}

func TestMalformedPaymentGoesToTheDeadLetterTopic(t *testing.T) {
	app, _ := start(t, 3)
	app.Send("payments", "p1", streamstest.Raw("not JSON"))
	app.Want("fraud-dead-letters", "p1", streamstest.Raw("not JSON"))
}

func TestAPIShowsPastHoursWithoutLatePayments(t *testing.T) {
	app, api := start(t, 3)
	midnight, declined := app.Now(), payment{Card: "visa", Declined: true}
	payAfterDeclines(app, "visa", 45*time.Minute)
	app.Send("payments", "p5", declined, streamstest.At(midnight))
	app.Want("fraud-late-declines", "visa", declined)

	response := httptest.NewRecorder()
	api.ServeHTTP(response, httptest.NewRequest("GET", "/cards/visa/declines", nil))
	if got := response.Body.String(); got != `{"2000-01-01T00:00:00Z":2,"2000-01-01T01:00:00Z":1}`+"\n" {
		t.Errorf("got %s", got)
	}
}
