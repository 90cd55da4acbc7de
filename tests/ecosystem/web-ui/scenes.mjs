// What a person does with the page. Each scene has a server of its own. An argument chooses scenes by their names.
import "./scenes/overview.mjs";
import "./scenes/keys.mjs";
import "./scenes/values.mjs";
import "./scenes/namespaces.mjs";
import "./scenes/batches.mjs";
import "./scenes/writers.mjs";
import "./scenes/tenants.mjs";
import "./scenes/access.mjs";
import "./scenes/members.mjs";
import "./scenes/size.mjs";
import {playAll} from "./stage.mjs";

await playAll(new RegExp(process.argv[2] ?? ""));
