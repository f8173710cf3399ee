package tools

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/internal/transfer"
)

// TrafficSink receives the messages and the topology that [ReadTraffic] finds.
type TrafficSink = transfer.TrafficSink

// ReadTraffic reads the selected messages of a data folder or an archive, as 'millrace replay' does. Any damage is an error. The command
// supplies the context, and takes progress and warnings.
func ReadTraffic(c *cobra.Command, path string, selected logquery.Selection, sink TrafficSink) error {
	return transfer.ReadTraffic(c, path, selected, sink)
}
