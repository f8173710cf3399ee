package e2e_test

import (
	"flag"
	"os"
	"testing"

	"github.com/millrace-mq/millrace/internal/brokertest"
)

var update = flag.Bool("update", false, "record RabbitMQ's events in testdata again")

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }
