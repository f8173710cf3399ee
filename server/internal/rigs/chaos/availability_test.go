//go:build linux

package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnOutageFailsTheRunUnlessTheMachineIsStarved(t *testing.T) {
	for name, c := range map[string]struct {
		outage, span, stalled time.Duration
		want                  error
	}{
		"short":            {9 * time.Second, sampleInterval, 0, nil},
		"long":             {11 * time.Second, sampleInterval, 0, errUnavailable},
		"long and busy":    {11 * time.Second, sampleInterval, sampleInterval / 2, errUnavailable},
		"long and starved": {20 * time.Second, sampleInterval, sampleInterval, nil},
		"paused machine":   {time.Minute, 20 * time.Second, 0, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &run{options: options{timeout: time.Minute}}
			r.ctx, r.fail = context.WithCancelCause(t.Context())
			r.awaitPromptly("service", 0, func(context.Context) error {
				if c.outage -= c.span; c.outage <= 0 {
					return nil
				}
				r.stopwatch.count(pressure{}, pressure{time.Time{}.Add(c.span), [3]time.Duration{c.stalled}})
				return errors.New("no confirm")
			})
			if got := context.Cause(r.ctx); !errors.Is(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}
