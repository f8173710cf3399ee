package contract

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestOutcomesNameTheClientsOfEveryProtocol(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	g := startGateway(t)
	var trips []*trip
	for _, trip := range g.planTrips(&obstacle{}) {
		if trip.in != trip.out {
			continue
		}
		trips = append(trips, trip)
		trip.check(trip.in.send(trip, letter{body: "order"}))
		if got := trip.out.receive(trip)(); got.ack != nil {
			got.ack()
		}
	}
	// wrong returns the first protocol whose row is not complete.
	wrong := func() string {
		answer, err := g.request("GET /api/log/outcomes")
		if err != nil {
			t.Fatal(err)
		}
		rows := map[any]map[string]any{}
		for line := range strings.Lines(answer) {
			var row map[string]any
			if err := json.Unmarshal([]byte(line), &row); err != nil {
				t.Fatal(err)
			}
			rows[row["routing_key"]] = row
		}
		for _, trip := range trips {
			row := rows[trip.name]
			named := func(party string) bool {
				return row[party+"_user"] == "guest" && strings.HasPrefix(row[party+"_address"].(string), "127.0.0.1:")
			}
			ended := row["result"] == "acked" && named("consumer") && (trip.in.subscribe == nil || row["consumer_connection"] == trip.name)
			if !named("publisher") || !ended && (!trip.stream || row["result"] != "stored") {
				return trip.in.name + " in\n" + answer
			}
		}
		return ""
	}
	defer func() {
		if protocol := wrong(); protocol != "" {
			t.Errorf("the outcomes lack the clients of %s", protocol)
		}
	}()
	brokertest.Eventually(t, "the acks of all protocols", func() bool { return wrong() == "" })
	g.killAndStart()
}
