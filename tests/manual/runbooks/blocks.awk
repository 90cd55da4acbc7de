# Reads the fenced blocks of a page.
#
#   -v name=NAME       prints that block, with its language as the first line
#   -v list=names      prints the names of all blocks
#   -v list=unmarked   prints the place of each shell block without a mark

!inside && /^ *```/ {
    inside = 1
    indent = index($0, "`")
    language = substr($0, indent + 3)
    own = mark ~ /^ *<!-- runbook: [a-z0-9-]+ -->$/ ? words[3] : ""
    is_excused = mark ~ /^ *<!-- not run: .+ -->$/

    if (list == "names" && own != "") print own
    if (list == "unmarked" && own == "" && !is_excused && language !~ /^(yaml|ini|json|text)$/)
        print FILENAME ":" FNR ": this block is neither run nor marked"
    if (own != "" && own == name) print language
    next
}

inside && /^ *```$/ { inside = 0; mark = ""; next }
inside { if (own != "" && own == name) print substr($0, indent); next }
{ mark = $0; split(mark, words, " ") }
