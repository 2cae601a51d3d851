/* One step of a range: finds each key's version, filters, and copies those that are wanted.
 *
 * mvcc/selection_model.py is the model.
 */

#include "layout.h"

/* `Field` of mvcc/selection.py. */
enum { NO_FIELD, MOD, CREATE = 3, VERSION, LEASE, FIELDS };

#define CONDITIONS_MAX 2
#define VALUE_TAG 0x2A
/* Enough of a record for the numbers of its KeyValue, which follow a short key. */
#define NUMBERS_BYTES 1024

typedef struct {
    int field;
    long long low, high;
    int is_inside;
} Condition;

typedef struct {
    Call call;
    Tree heads, history;
    Cursor cursor;

    Span start, end;
    unsigned long long at, changes_seen;
    int reverse, keys_only, rank, is_counting, is_sizing;
    unsigned char tag;
    Condition conditions[CONDITIONS_MAX];
    Py_ssize_t condition_count, slice_bytes, work_max;
    long long wanted;
    Span resumed; /* the place in the first key's chain at which the last step paused, or empty */

    long long counted, passed;
    unsigned long long sized_bytes;
    uint8_t paused[PLACE_BYTES], last_key[KEY_BYTES_MAX];
    size_t paused_bytes, last_key_bytes;
    bool has_long_key;
} Select;

/* The version of one key that the range sees. */
typedef struct {
    uint8_t kind, place[PLACE_BYTES];
    long long fields[FIELDS];
    bool is_past;
    Record record; /* its head, or in REVISIONS if it is past */
} Version;

static bool is_full(const Select *select) {
    const Call *call = &select->call;
    return call->work >= (size_t)select->work_max || call->output.size >= call->expected_bytes ||
           (call->items >= SLICE && !select->rank);
}

static bool is_too_new(const Select *select, const uint8_t *place) {
    uint64_t main = big64(place);
    return main > select->at || (main == select->at && big64(place + 8) >= select->changes_seen);
}

/* Follows a chain by the headers of its records. Returns false if the step ends before it does. */
static bool go_back(Select *select, Version *version) {
    Call *call = &select->call;
    version->is_past = true;
    while (tree_get(&select->history, (Span){version->place, PLACE_BYTES}, &version->record)) {
        Span record = value_of(&select->history, &version->record, HISTORY_BYTES);
        const uint8_t *header = take(call, &record, HISTORY_BYTES).data;
        if (!is_too_new(select, version->place)) {
            version->kind = header[0] == LIVE ? LIVE : TOMBSTONE;
            version->fields[MOD] = (long long)big64(version->place);
            return true;
        }
        uint8_t previous[PLACE_BYTES];
        place_in(previous, header);
        if (memcmp(previous, version->place, PLACE_BYTES) >= 0) fail(call, MALFORMED);
        memcpy(version->place, previous, PLACE_BYTES);
        if (is_full(select)) return false;
    }
    version->kind = TOMBSTONE;
    return true;
}

/* Only a head has these numbers in its header. No condition on a past version names the lease. */
static void read_numbers(Select *select, Version *version) {
    Call *call = &select->call;
    Span data = value_of(&select->history, &version->record, NUMBERS_BYTES);
    take(call, &data, HISTORY_BYTES);
    take_key(call, &data);
    version->fields[CREATE] = (long long)take_field(call, &data);
    take_field(call, &data);
    version->fields[VERSION] = (long long)take_field(call, &data);
}

static bool passes(const Select *select, const Version *version) {
    for (Py_ssize_t index = 0; index < select->condition_count; index++) {
        const Condition *condition = &select->conditions[index];
        long long number = version->fields[condition->field];
        bool is_inside = condition->low <= number && number <= condition->high;
        if (is_inside != condition->is_inside) return false;
    }
    return true;
}

/* Cuts `data`, a KeyValue, before its value; returns what follows the value. */
static Span cut_value(Call *call, Span *data) {
    Span rest = *data;
    take_key(call, &rest);
    while (rest.size && rest.data[0] != VALUE_TAG) take_field(call, &rest);
    data->size -= rest.size;
    if (rest.size) take(call, &rest, take_field(call, &rest));
    return rest;
}

/* Returns room for a KeyValue of `size` bytes, after its prefix; NULL if only its size counts. */
static uint8_t *add_key_value(Select *select, const Version *version, size_t size) {
    Call *call = &select->call;
    if (select->rank) {
        uint8_t *item = add_item(call, 8 + size);
        put_big64(item, (uint64_t)version->fields[select->rank]);
        return item + 8;
    }
    if (!select->tag) return add_item(call, size);
    uint8_t prefix[11] = {select->tag};
    size_t prefix_bytes = 1, left = size;
    for (; left >= 0x80; left >>= 7) prefix[prefix_bytes++] = (uint8_t)(left | 0x80);
    prefix[prefix_bytes++] = (uint8_t)left;
    if (select->is_sizing) {
        select->sized_bytes += prefix_bytes + size;
        return NULL;
    }
    uint8_t *field = extend_output(call, prefix_bytes + size);
    memcpy(field, prefix, prefix_bytes);
    return field + prefix_bytes;
}

static void add_version(Select *select, Version *version) {
    Call *call = &select->call;
    bool is_in_head = !version->is_past && (version->kind == LIVE || select->keys_only);
    if (select->rank && !(is_in_head && version->record.value)) {
        uint8_t *reference = add_key_value(select, version, 1 + PLACE_BYTES);
        reference[0] = ABRIDGED;
        memcpy(reference + 1, version->place, PLACE_BYTES);
        return;
    }
    Tree *tree = is_in_head ? &select->heads : &select->history;
    size_t header_bytes = is_in_head ? HEAD_BYTES : HISTORY_BYTES;
    if (!is_in_head && !version->is_past &&
        !tree_get(tree, (Span){version->place, PLACE_BYTES}, &version->record)) {
        fail(call, MISSING_VERSION);
    }
    if (version->record.value_bytes < header_bytes) fail(call, MALFORMED);
    if (select->is_sizing && !select->keys_only) {
        add_key_value(select, version, version->record.value_bytes - header_bytes);
        return;
    }
    Span first = value_of(tree, &version->record, SIZE_MAX);
    take(call, &first, header_bytes);
    Span second = select->keys_only ? cut_value(call, &first) : (Span){first.data, 0};
    uint8_t *key_value = add_key_value(select, version, first.size + second.size);
    if (key_value) {
        memcpy(key_value, first.data, first.size);
        memcpy(key_value + first.size, second.data, second.size);
    }
}

/* Handles one head. Returns false if the step must end, and the next one resume at this key. */
static bool visit(Select *select, const Record *head, bool is_first) {
    Span data = value_of(&select->heads, head, HEAD_BYTES);
    if (data.size && data.data[0] == DIRECTORY) {
        select->has_long_key = true;
        return false;
    }
    const uint8_t *header = take(&select->call, &data, HEAD_BYTES).data;
    Version version = {.kind = header[0], .record = *head};
    place_in(version.place, header);
    version.fields[MOD] = (long long)big64(header + 1);
    version.fields[CREATE] = (long long)big64(header + 13);
    version.fields[VERSION] = (long long)big64(header + 21);
    version.fields[LEASE] = (long long)big64(header + 29);

    bool is_only_counted = select->passed > select->wanted;
    /* A live key has existed ever since its creation, so counting it takes no history. */
    bool is_known = is_only_counted && version.kind != TOMBSTONE && big64(header + 13) < select->at;
    if (!is_known && is_too_new(select, version.place)) {
        if (is_first && select->resumed.size) {
            memcpy(version.place, select->resumed.data, PLACE_BYTES);
        }
        if (!go_back(select, &version)) {
            memcpy(select->paused, version.place, select->paused_bytes = PLACE_BYTES);
            return false;
        }
    }
    if (version.kind == TOMBSTONE) return true;
    select->counted++;
    if (is_only_counted) return true;
    if (version.is_past && (select->rank || select->condition_count)) {
        read_numbers(select, &version);
    }
    if (!passes(select, &version) || ++select->passed > select->wanted) return true;
    add_version(select, &version);
    if (select->passed == select->wanted) {
        memcpy(select->last_key, head->key.data, select->last_key_bytes = head->key.size);
    }
    return true;
}

static void select_step(void *argument) {
    Select *select = argument;
    Cursor *cursor = &select->cursor;
    Record head;
    cursor_open(cursor, &select->heads, select->start, select->end, select->reverse);
    for (bool is_first = true; cursor_next(cursor, &head); is_first = false) {
        if ((!is_first && is_full(select)) || !visit(select, &head, is_first)) {
            cursor_pause(cursor, head.key, is_first);
            return;
        }
        if (select->passed > select->wanted && !select->is_counting) return;
    }
}

static bool take_conditions(Select *select, PyObject *conditions) {
    select->condition_count = PyTuple_GET_SIZE(conditions);
    bool is_valid = select->condition_count <= CONDITIONS_MAX && select->rank >= 0 &&
                    select->rank < FIELDS && select->passed >= 0 && select->wanted < LLONG_MAX &&
                    select->slice_bytes > 0 &&
                    (!select->resumed.size || select->resumed.size == PLACE_BYTES);
    for (Py_ssize_t index = 0; is_valid && index < select->condition_count; index++) {
        Condition *condition = &select->conditions[index];
        if (!PyArg_Parse(PyTuple_GET_ITEM(conditions, index), "(iLLp)", &condition->field,
                         &condition->low, &condition->high, &condition->is_inside)) {
            return false;
        }
        is_valid = condition->field >= 0 && condition->field < FIELDS;
    }
    if (!is_valid) PyErr_SetString(PyExc_ValueError, "not a valid selection");
    select->call.expected_bytes = (size_t)select->slice_bytes;
    if (select->rank) select->tag = 0;
    if (!select->tag) select->is_sizing = false;
    return is_valid;
}

static PyObject *output_of(const Select *select) {
    const Buffer *output = &select->call.output;
    if (!select->tag || !output->size) return list_items(&select->call, 0, 1);
    return Py_BuildValue("[y#]", output->data, (Py_ssize_t)output->size);
}

static PyObject *select_keys(PyObject *Py_UNUSED(module), PyObject *arguments) {
    Select select = {0};
    Call *call = &select.call;
    PyObject *file, *heads, *history, *conditions, *result = NULL;
    if (PyArg_ParseTuple(arguments, "OOO(KKppO!iLp)(O&O&O&L)(bpn)n", &file, &heads, &history,
                         &select.at, &select.changes_seen, &select.reverse, &select.keys_only,
                         &PyTuple_Type, &conditions, &select.rank, &select.wanted,
                         &select.is_counting, to_span, &select.start, to_end, &select.end, to_span,
                         &select.resumed, &select.passed, &select.tag, &select.is_sizing,
                         &select.slice_bytes, &select.work_max) &&
        take_conditions(&select, conditions) && call_open(call, file) &&
        tree_open(&select.heads, call, heads) && tree_open(&select.history, call, history) &&
        call_run(call, select_step, &select)) {
        result = Py_BuildValue("NLLKy#Ny#N", output_of(&select), select.counted, select.passed,
                               select.sized_bytes, select.last_key,
                               (Py_ssize_t)select.last_key_bytes, cursor_rest(&select.cursor),
                               select.paused, (Py_ssize_t)select.paused_bytes,
                               PyBool_FromLong(select.has_long_key));
    }
    return call_close(call, result);
}

PyMethodDef select_functions[] = {
    {"select", select_keys, METH_VARARGS, NULL},
    {0},
};
