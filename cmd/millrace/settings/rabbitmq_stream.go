package settings

import "cmp"

// streamFrameMax reads a size, in which 0 means no limit, and brings it into the range of the flag.
func streamFrameMax(l line, _ file) (string, error) {
	const least, most = 8 << 10, 512 << 20
	n, err := bytesOf(l.value)
	if err != nil {
		return "", err
	}
	if n < least || n > most {
		err = warning("the frame size of the stream protocol is between 8KiB and 512MiB")
	}
	return inBytes(min(max(cmp.Or(n, most), least), most)), err
}
