// Command bench takes measurements in the lab. They need a quiet machine. Each has its own -h:
//
//	go run ./test/bench busy      pauses and needless failovers of an overloaded primary, beside Patroni
//	go run ./test/bench drain     write downtime while a host with many primaries is drained
//	go run ./test/bench idle      CPU and memory of an idle pair, also beside another release
//	go run ./test/bench sick      throughput with a slow or hung disk on the primary, beside Patroni
//	go run ./test/bench speed     write downtime or throughput, in turns with another release or a large database
package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/witnessd/witnessd/test/report"
)

func main() {
	measurements := map[string]func(context.Context, []string) error{
		"busy": runBusy, "drain": runDrain, "idle": runIdle, "sick": runSick, "speed": runSpeed,
	}
	if len(os.Args) < 2 || measurements[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "bench: name one of", slices.Sorted(maps.Keys(measurements)))
		os.Exit(2)
	}
	report.Main(func(ctx context.Context) (report.Verdict, error) {
		return report.Passed, measurements[os.Args[1]](ctx, os.Args[2:])
	})
}
