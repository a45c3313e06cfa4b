// The viewers' page: plays the stream that its URL names, or asks for a name.

import { askForStream } from "./watch/form.js";
import { stream } from "./watch/site.js";
import { Viewer } from "./watch/viewer.js";
import { translatePage } from "./watch/words.js";

translatePage();
if (stream) {
  new Viewer().start();
} else {
  askForStream();
}
