package main

import (
	"strings"
	"testing"
)

func TestTimeoutIsNoCatch(t *testing.T) {
	var out strings.Builder
	r := result{trials: []trial{{Suite: scenarioSuite, Verdict: timedOut}}}
	if printResults(&out, []result{r}, 0) != 1 || !strings.Contains(out.String(), "TIMED OUT") {
		t.Errorf("a timeout does not fail the run:\n%s", &out)
	}
	r.trials = append(r.trials, trial{Suite: simSuite, Verdict: caught})
	if printResults(&out, []result{r}, 0) != 0 {
		t.Errorf("a catch after a timeout does not count:\n%s", &out)
	}
}
