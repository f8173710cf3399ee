package sensor_test

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
)

func FuzzParse(f *testing.F) {
	seed := sensor.State{Sleep: 9, Will: &mqtt.Will{Payload: []byte{0, 255}}}
	seed.Topics = seed.Topics.AppendPair([]byte(sensor.TopicProperty), []byte("7 ak a/b"))
	f.Add([]byte(seed.AppendTo(nil)))
	f.Fuzz(func(t *testing.T, data []byte) {
		state := sensor.Parse(data[:min(len(data), sensor.MaxWill)])
		if state == nil {
			return
		}
		encoded := state.AppendTo(nil)
		if again := sensor.Parse(encoded); again == nil || !bytes.Equal(again.AppendTo(nil), encoded) {
			t.Errorf("%+v comes back as %+v", state, again)
		}
	})
}
