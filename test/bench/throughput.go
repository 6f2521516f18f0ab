package main

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/test/report"
)

// turnSeconds is short, so that both subjects of a round meet the same machine.
const turnSeconds = 1

// compareThroughput prints each subject's highest rate of pgbench transactions on an armed pair, and its ratio to the
// first subject's. Every other round runs backwards, so that a steady drift of the machine favors no subject.
func compareThroughput(ctx context.Context, subjects []*subject, o options) error {
	rates := make([][]float64, len(subjects))
	for round := range o.rounds {
		for turn := range subjects {
			i := turn
			if round%2 == 1 {
				i = len(subjects) - 1 - turn
			}
			if _, err := subjects[i].awaitArmed(ctx); err != nil {
				return err
			}
			tps, err := subjects[i].fleet.Pair.MeasureThroughput(ctx, o.load, turnSeconds)
			if err != nil {
				return fmt.Errorf("throughput of subject %s: %w", subjects[i].name, err)
			}
			rates[i] = append(rates[i], tps)
		}
	}
	fmt.Println("| subject | transactions per second | ratio (95 % confidence) |")
	for i, s := range subjects {
		var differences []float64
		for round, tps := range rates[i] {
			differences = append(differences, tps-rates[0][round])
		}
		first, _ := report.EstimateMean(rates[0])
		difference, margin := report.EstimateMean(differences)
		fmt.Printf("| %s | %.0f | %.3f ± %.3f |\n", s.name, first+difference, 1+difference/first, margin/first)
	}
	return nil
}
