package shipper

// WithPages returns the target after it has set the size of a listing's page, unless that is 0.
func (t *Target) WithPages(objects int) *Target {
	if objects > 0 {
		t.pageObjects = objects
	}
	return t
}
