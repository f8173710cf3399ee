package protocoltest_test

import (
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// external is another broker to run the tests of AMQP 1.0 on. Tests that need a server of their own are then skipped.
var external rig.Endpoints

// shared is the server of the tests of AMQP 1.0 that need only a virtual host.
var shared struct {
	once   sync.Once
	folder string
	server *rig.Server
	log    faultLog
	err    error
}

func TestMain(m *testing.M) {
	flag.StringVar(&external.AMQP, "broker.amqp", "", "host:port of another broker to test")
	flag.StringVar(&external.HTTP, "broker.http", "", "host:port of its management API")
	code := brokertest.Main(m)
	if err := stopShared(); err != nil {
		fmt.Println("the shared server:", err)
		code = 1
	}
	os.Exit(code)
}

func sharedServer(t *testing.T) rig.Endpoints {
	t.Helper()
	if external.AMQP != "" {
		return external
	}
	shared.once.Do(func() {
		if shared.folder, shared.err = os.MkdirTemp("", "amqp1"); shared.err == nil {
			cfg := server.Config{Data: shared.folder, SegmentSize: 8 << 20, LoginWait: -1, Logger: shared.log.logger()}
			shared.server, shared.err = rig.Open(cfg)
		}
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.server.Endpoints
}

func stopShared() error {
	defer os.RemoveAll(shared.folder)
	if shared.server == nil {
		return nil
	}
	if err := shared.server.Shutdown(); err != nil {
		return err
	}
	return shared.log.err()
}
