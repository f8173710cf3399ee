package main

import "testing"

func TestMachineLineHasVersionsButNoDateOrCommit(t *testing.T) {
	r := parseReport(`# Suite compare

- 1 May 2026, 10:00 UTC
- 2 CPUs (AMD EPYC), 23 GiB of memory
- commit 0123abc
- millrace is millrace 0.1.0-dev
- rabbitmq is RabbitMQ 4.2.5 (Erlang/OTP 27.3.4)
- rabbitmq ran only part of these workloads
`)
	want := "2 CPUs (AMD EPYC), 23 GiB of memory; RabbitMQ 4.2.5 (Erlang/OTP 27.3.4)."
	if got := machineLine(r.notes); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
