package restorer

import (
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/tools/restoring"
)

// OpenCatalog is Open for a bucket that a test watches.
func OpenCatalog(cfg restoring.Config, c *offsite.Catalog) restoring.Source {
	return &source{cfg, c, c}
}
