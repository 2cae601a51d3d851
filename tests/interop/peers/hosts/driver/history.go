package main

import (
	"encoding/json"
	"flag"
	"os"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const searchTimeout = 5 * time.Minute // for finding a linearization

// A history is what the clients saw, and the requests in the members' logs.
type history struct {
	Reports   []report.ClientReport `json:"reports"`
	Persisted []model.EtcdRequest   `json:"persisted"`
	Config    validate.Config       `json:"config"`
}

func (h history) validate(logger *zap.Logger) validate.RobustnessResult {
	h = h.withTimeoutsPlaced()
	return validate.ValidateAndReturnVisualize(logger, h.Config, h.Reports, h.Persisted, searchTimeout)
}

func verdicts(result validate.RobustnessResult) map[string]string {
	return map[string]string{
		"assumptions":   result.Assumptions.String(),
		"linearization": result.Linearization.String(),
		"watch":         result.Watch.String(),
		"serializable":  result.Serializable.String(),
	}
}

func (h history) save(path string) {
	text, err := json.Marshal(h)
	must(err)
	must(os.WriteFile(path, text, 0o600))
}

// revalidate validates a history that check has saved.
func revalidate(args []string) {
	flags := flag.NewFlagSet("validate", flag.ExitOnError)
	path := flags.String("history", "history.json", "the saved history")
	flags.Parse(args)
	text, err := os.ReadFile(*path)
	must(err)
	var h history
	must(json.Unmarshal(text, &h))
	for _, r := range h.Reports {
		for i, operation := range r.KeyValue {
			r.KeyValue[i].Input = retyped[model.EtcdRequest](operation.Input)
			r.KeyValue[i].Output = retyped[model.MaybeEtcdResponse](operation.Output)
			r.KeyValue[i].Metadata = retyped[model.MaybeEtcdResponse](operation.Metadata)
		}
	}
	emit(verdicts(h.validate(newLogger())))
}

// retyped converts a value that was decoded from JSON into an untyped field.
func retyped[T any](value any) (typed T) {
	text, err := json.Marshal(value)
	must(err)
	must(json.Unmarshal(text, &typed))
	return typed
}

func newLogger() *zap.Logger {
	logger, err := zap.NewProduction(zap.IncreaseLevel(zap.ErrorLevel), zap.AddStacktrace(zap.FatalLevel))
	must(err)
	return logger
}
