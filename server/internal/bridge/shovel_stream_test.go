package bridge

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/internal/forward"
)

// silentSource delivers a message without an offset, once it is told to.
type silentSource struct {
	forward.Source
	deliver chan struct{}
}

func (s silentSource) Receive(*forward.Message) error {
	<-s.deliver
	return nil
}

func TestAStreamThatEndsBeforeThePlaceGetsAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := silentSource{deliver: make(chan struct{})}
		var warnings []string
		p := &progress{warn: func(text string) {
			if warnings = append(warnings, text); text != "" {
				close(source.deliver)
			}
		}}
		s := &streamSource{Source: source, progress: p, places: unackedPlaces{progress: p}, expected: streamPlace{offset: 5}}
		if err := s.Receive(new(forward.Message)); err != errPlaceLost || p.mu.place != streamStart {
			t.Errorf("Receive returns %v, and the place is %v", err, p.mu.place)
		}
		if !slices.Equal(warnings, []string{placeWarning, ""}) {
			t.Errorf("warnings: %q", warnings)
		}
	})
}
