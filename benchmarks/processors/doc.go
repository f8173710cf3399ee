// Package processors reports how much CPU time others used during a measurement, which makes a broker's results look
// worse. Others are unrelated processes and other virtual machines on the same host. Kernel threads do not count, because
// they mostly write back the broker's data.
//
//	watch := processors.Begin()
//	// … measure …
//	watch.End(brokerCPU + generatorCPU)
//	fmt.Println(watch.Shared()) // "other processes used 0.8 of 2 CPUs"
//
// The package reads /proc. Begin starts a goroutine that exits within milliseconds; Shared waits for it.
package processors
