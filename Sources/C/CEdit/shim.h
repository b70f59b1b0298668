#include <histedit.h>
#include <stdio.h>

// Swift cannot make calls with a variable number of arguments. These make them, each with the arguments that the shell
// has.

/// An editor of standard input's terminal, which shows lines on standard output, or else on standard error.
static inline EditLine *el_open(const char *program, int isShownOnOutput) {
    return el_init(program, stdin, isShownOnOutput ? stdout : stderr, stderr);
}

static inline void el_set_prompt(EditLine *editor, char *(*prompt)(EditLine *)) { el_set(editor, EL_PROMPT, prompt); }

static inline void el_set_history(EditLine *editor, History *lines) { el_set(editor, EL_HIST, history, lines); }

/// `option` is one that takes a number.
static inline void el_set_number(EditLine *editor, int option, int number) { el_set(editor, option, number); }

static inline void el_bind(EditLine *editor, const char *key, const char *action) {
    el_set(editor, EL_BIND, key, action, NULL);
}

/// Whether it edits: not for a terminal that edits lines itself, or where ~/.editrc says so.
static inline int el_is_editing(EditLine *editor) {
    int mode = 0;
    return el_get(editor, EL_EDITMODE, &mode) == 0 && mode;
}

/// Changes a mode of the terminal while no line is edited.
static inline void el_set_outside(EditLine *editor, const char *mode) { el_set(editor, EL_SETTY, "-x", mode, NULL); }

static inline void history_set_number(History *lines, int option, int number) {
    HistEvent event;
    history(lines, &event, option, number);
}

/// Does something with a text: a line, or a file's path.
static inline void history_do(History *lines, int action, const char *text) {
    HistEvent event;
    history(lines, &event, action, text);
}
