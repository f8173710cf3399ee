package segment

// FooterHead is a copy of the bytes that [ParseFooter] and [ParseOldFooter] read: the footer's head, followed by the trailer.
type FooterHead [footerHead + TrailerSize]byte

// CopyFooterHead returns the FooterHead of a sealed file of either kind, or zeros if the file has none.
func CopyFooterHead(data []byte, epoch uint64) (h FooterHead) {
	if footer, _, err := footerOf(data, epoch); err == nil {
		copy(h[:footerHead], footer)
		copy(h[footerHead:], data[len(data)-TrailerSize:])
	}
	return h
}

// Footer is like [ParseFooter] for the file that h was copied from, but does not read data.
func (h *FooterHead) Footer(data []byte, epoch uint64) (Footer, error) {
	footer, offset, err := h.locate(data, epoch)
	if err != nil {
		return Footer{}, err
	}
	return parseFooter(h[:footerHead], footer, offset, epoch)
}

// OldFooter is like [ParseOldFooter] for the file that h was copied from, but does not read data.
func (h *FooterHead) OldFooter(data []byte, epoch uint64) (OldFooter, error) {
	footer, offset, err := h.locate(data, epoch)
	if err != nil {
		return OldFooter{}, err
	}
	f, err := parseOldFooter(h[:footerHead], footer, offset, epoch)
	f.Digest = digestIn(h[footerHead:])
	return f, err
}

func (h *FooterHead) locate(data []byte, epoch uint64) (footer []byte, offset int, err error) {
	if footer, offset, err = followTrailer(h[footerHead:], data, epoch); err == nil {
		err = checkFooterHead(h[:footerHead], h[footerHead:], offset)
	}
	return footer, offset, err
}
