package millracetest

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/server"
)

// Broker is a running broker. Its URLs contain the administrator's login.
type Broker struct {
	URL     string // for all versions of AMQP
	HTTPURL string // of the management API
	MQTTURL string
	Data    string // the data folder

	close func() error
}

// An Option changes the settings, which begin as [server.TemporaryConfig]. A data folder that it sets is not removed.
type Option = func(*server.Config)

// Start starts a broker that is closed when the test and its subtests have ended. The broker's warnings go to the test's output.
func Start(t testing.TB, options ...Option) *Broker {
	t.Helper()
	logToTest := func(cfg *server.Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	b, err := Open(append([]Option{logToTest}, options...)...)
	if err != nil {
		t.Fatalf("start Millrace: %v", err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Errorf("close Millrace: %v", err)
		}
	})
	return b
}

// Open starts a broker outside a test, as in TestMain. The caller must close it.
func Open(options ...Option) (*Broker, error) {
	folder, err := os.MkdirTemp("", "millrace-")
	if err != nil {
		return nil, fmt.Errorf("temporary data folder: %w", err)
	}
	cfg := server.TemporaryConfig()
	cfg.Data, cfg.Version = folder, "0.0.0-embedded"
	for _, change := range options {
		change(&cfg)
	}
	s, err := server.Open(cfg)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(folder))
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	b := &Broker{Data: cfg.Data}
	b.URL, b.HTTPURL, b.MQTTURL = s.URLs(true)
	b.close = sync.OnceValue(func() error { return errors.Join(s.Shutdown(), <-served, os.RemoveAll(folder)) })
	return b, nil
}

// Close disconnects the clients, stops the broker and removes its folder. Later calls return the first result.
func (b *Broker) Close() error { return b.close() }
