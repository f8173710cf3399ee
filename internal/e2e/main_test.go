package e2e_test

import (
	"flag"
	"os"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var (
	update       = flag.Bool("update", false, "record RabbitMQ's events, API answers, metrics and export in testdata again")
	releaseBuild = flag.Bool("release", false, "build the binary as a release is built; flags that start a measurement imply it")
)

func TestMain(m *testing.M) {
	flag.Parse()
	brokertest.ReleaseBuild = *releaseBuild || *scaleFull && *figuresFile == ""
	os.Exit(brokertest.Main(m))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
