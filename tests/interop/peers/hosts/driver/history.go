package main

import (
	"encoding/json"
	"flag"
	"os"
	"slices"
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
	return validate.ValidateAndReturnVisualize(logger, h.Config, h.withoutIneffectivePuts(), h.Persisted, searchTimeout)
}

// withoutIneffectivePuts returns the reports without the timed-out transactions that are in the log
// but wrote nothing. etcd keeps those, and its search tries every order of the dozens that one fault
// can leave open. Without them the check is only stricter: they can no longer explain a read.
func (h history) withoutIneffectivePuts() []report.ClientReport {
	written := map[model.PutOptions]bool{}
	for _, event := range model.NewReplay(h.Persisted).Events {
		written[model.PutOptions{Key: event.Key, Value: event.Value}] = true
	}
	mayHaveWritten := func(operation model.EtcdOperation) bool {
		put := model.PutOptions{Key: operation.Put.Key, Value: operation.Put.Value}
		return operation.Type == model.DeleteOperation || operation.Type == model.PutOperation && written[put]
	}
	reports := slices.Clone(h.Reports)
	for i, r := range h.Reports {
		reports[i].KeyValue = nil
		for _, operation := range r.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if response.Error == "" || request.Type != model.Txn || slices.ContainsFunc(request.Txn.AllOperations(), mayHaveWritten) {
				reports[i].KeyValue = append(reports[i].KeyValue, operation)
			}
		}
	}
	return reports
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
