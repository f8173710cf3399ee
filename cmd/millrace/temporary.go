package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/server"
)

// temporaryFlag is not a setting: a stray variable or line must not make a broker discard its data.
const temporaryFlag = "temporary"

func isTemporary(given []settings.Setting) bool {
	return slices.ContainsFunc(given, func(s settings.Setting) bool { return s.Flag == temporaryFlag && s.Value == "true" })
}

// withTemporary applies --temporary. The given settings override its defaults, except the data folder, which becomes a pattern for
// os.MkdirTemp. So serve removes only a folder that it has created.
func withTemporary(given []settings.Setting) ([]settings.Setting, error) {
	if !isTemporary(given) {
		return given, nil
	}
	if settings.Places(given)["data"].Flag != "" {
		return given, errors.New("--temporary creates its own folder and cannot be used with --data; set TMPDIR to choose where")
	}
	set := func(flag string, value any) settings.Setting {
		return settings.Setting{Flag: flag, Value: fmt.Sprint(value), From: settings.Place{Flag: temporaryFlag}}
	}
	t := server.TemporaryConfig()
	defaults := []settings.Setting{
		set("listen", t.Listen), set("http", t.HTTPListen), set("mqtt", t.MQTT.Listen),
		set("sync", t.Sync), set("direct-writes", t.DirectWrites), set("segment-size", t.SegmentSize),
		set("retain-bytes", t.RetainBytes), set("checkpoint-every", t.CheckpointEvery), set("disk-free-limit", t.DiskFreeLimit),
	}
	pattern, err := filepath.Abs(filepath.Join(os.TempDir(), "millrace-*"))
	return append(slices.Concat(defaults, given), set("data", pattern)), err
}

// announceJSON prints the line from which a program learns the addresses of a temporary broker.
func announceJSON(out io.Writer, s *server.Server, cfg server.Config) {
	line := struct {
		Kind string `json:"kind"`
		AMQP string `json:"amqp,omitempty"`
		HTTP string `json:"http,omitempty"`
		MQTT string `json:"mqtt,omitempty"`
		Data string `json:"data"`
		PID  int    `json:"pid"`

		Listeners map[string][]string `json:"listeners"`
	}{Kind: "broker", Data: cfg.Data, PID: os.Getpid(), Listeners: map[string][]string{}}
	for protocol, addresses := range s.Listeners() {
		line.Listeners[protocol] = describe(addresses, "%s", "%s")
	}
	line.AMQP, line.HTTP, line.MQTT = s.URLs(cfg.First.Password == "") // a chosen password is never printed
	_ = json.NewEncoder(out).Encode(line)                              // package output drops what it cannot write
}
