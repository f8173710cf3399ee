package transcript

import (
	"log/slog"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/wal"
)

// startBroker runs an empty broker until the test ends, and returns its address.
func startBroker(t *testing.T) string {
	s, err := server.Open(server.Config{
		Data: t.TempDir(), Listen: "127.0.0.1:0", Sync: wal.SyncOS, SegmentSize: 1 << 20, LoginWait: -1,
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	})
	check(t, err)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	t.Cleanup(func() {
		check(t, s.Shutdown())
		check(t, <-served)
	})
	return s.Addr().String()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
